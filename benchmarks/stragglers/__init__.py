"""What a slow or dead site costs four masked sites, beside synchronous rounds. It needs Linux and HAProxy."""
