# Laid over compose.serve.yaml on a machine with the NVIDIA container toolkit (docs/install.md):
#   docker compose -f compose.serve.yaml -f compose.gpu.serve.yaml up --build --detach --wait
# The server sees all GPUs, and uses the first.
services:
  serve:
    extends: {file: compose.gpu.yaml, service: worker}
