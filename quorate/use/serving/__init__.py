"""The HTTP server of `quorate serve`. `server.py` starts it, and `app.py` has its routes.

The server opens the model once, and tests it on a grey image. A request passes `access`, `uploads` and `predictor`. No
image is written to disk, and the feature cache is not used.

The server of `quorate label` shares `server`, `access`, `uploads`, `responses` and `theme.css`.
"""
