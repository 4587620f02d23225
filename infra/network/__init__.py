"""TLS, proxies and plain HTTP."""
