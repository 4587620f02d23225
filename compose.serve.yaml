# A prediction server in a container (docs/export.md). MODEL is the folder of a run or of an export.
#   export MODEL=./results/demo QUORATE_SERVE_TOKEN=$(openssl rand -hex 24)
#   docker compose -f compose.serve.yaml up --build --detach --wait
# Without --build, Compose would reuse an image of an earlier release.
name: quorate-serve

services:
  serve:
    image: ${QUORATE_IMAGE:-quorate:local}
    build:
      context: .
      dockerfile: infra/deploy/Dockerfile
      args:
        PYTHON_IMAGE: ${PYTHON_IMAGE:-python:3.14-slim-bookworm}
        TORCH_BUILD: ${TORCH_BUILD:-auto}
        TORCH_REQUIREMENTS: ${TORCH_REQUIREMENTS:-}
    # Other containers can reach this address, so the server needs a token even if the port is published on loopback.
    command: quorate serve /model --host 0.0.0.0 ${SERVE_OPTIONS:-}
    environment:
      QUORATE_SERVE_TOKEN: ${QUORATE_SERVE_TOKEN:?is not set. `openssl rand -hex 24` makes one}
      QUORATE_WEIGHTS: /model/weights # for a machine without internet: the copy from `quorate weights`
      QUORATE_DEVICE: ${QUORATE_DEVICE:-auto}
      HTTPS_PROXY: # this and the next two are for the download of a model; they stay unset unless the host sets them
      HF_ENDPOINT:
      HF_HUB_OFFLINE:
    ports: ["${SERVE_LISTEN:-127.0.0.1:8000}:8000"]
    volumes:
      - type: bind
        source: "${MODEL:?is not set. It is the folder of a run or an export}"
        target: /model
        read_only: true
        bind: {create_host_path: false}
      - cache:/cache # the downloaded backbone and the features of class names; nothing of an upload
    user: "10001:10001"
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    init: true
    tmpfs: [/tmp]
    stop_grace_period: 25s # more than the 20 s in which requests may finish
    healthcheck:
      test: # it starts no Python and uses no proxy
        - CMD
        - bash
        - -c
        - >-
          exec 3<>/dev/tcp/127.0.0.1/$$0 && printf 'GET %s HTTP/1.0\r\nHost: 127.0.0.1\r\n\r\n' $$1 >&3 &&
          [[ $$(cat <&3) == HTTP/1.?\ 200* ]]
        - "8000"
        - /health
      interval: 10s
      timeout: 10s
      start_period: 10m # the first start may download the backbone
    restart: unless-stopped

volumes:
  cache:
