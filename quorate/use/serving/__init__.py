"""The HTTP server of `quorate serve`. `server.py` starts it, and `app.py` has its routes."""
