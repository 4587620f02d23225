# Laid over compose.yaml on a machine with the NVIDIA container toolkit, by this line in .env:
#   COMPOSE_FILE=compose.yaml:compose.gpu.yaml
# One worker with all GPUs: it starts a process for each, with its own CUDA context and CLIP. This stands apart because
# a reservation that cannot be met stops `docker compose up`.
services:
  worker:
    image: ${GPU_IMAGE:-${QUORATE_IMAGE:-quorate:local}-cuda} # the other services keep the small image
    build:
      context: .
      dockerfile: infra/deploy/Dockerfile
      args:
        PYTHON_IMAGE: ${PYTHON_IMAGE:-python:3.14-slim-bookworm}
        TORCH_BUILD: ${GPU_TORCH_BUILD:-cuda}
        TORCH_REQUIREMENTS: ${TORCH_REQUIREMENTS:-}
    environment:
      QUORATE_DEVICE: ${QUORATE_DEVICE:-cuda} # it stops if it can use no GPU
    deploy:
      replicas: 1
      resources:
        reservations:
          devices:
            - {driver: nvidia, count: all, capabilities: [gpu]}

  owners:
    environment: {HAS_GPUS: "true"} # the command that it prints then gives the GPUs to the sites
