# Laid over compose.site.yaml on a machine with the NVIDIA container toolkit (docs/install.md):
#   docker compose -f compose.site.yaml -f compose.gpu.site.yaml up --detach
# The site gets all GPUs, and starts a process for each.
services:
  site:
    extends: {file: compose.gpu.yaml, service: worker}
