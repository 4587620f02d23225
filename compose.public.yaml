# A coordinator for sites on other machines: TLS on one public port, and a service that owns submitted runs
# (docs/deploy.md). Put PUBLIC and this line into .env, and run `docker compose up --detach`:
#   COMPOSE_FILE=compose.yaml:compose.signed.yaml:compose.public.yaml
# Windows sets PUBLIC itself, and that wins over .env. Set PUBLIC_ADDRESS there.
x-sites: &public ${PUBLIC_ADDRESS:-${PUBLIC:?is not set. Add PUBLIC=HOST:PORT, as sites see this machine, to .env}}

services:
  gateway:
    extends: {file: compose.signed.yaml, service: relay}
    command: [quorate, gateway, --public, *public, --listen, "0.0.0.0:8443"]
    environment:
      QUORATE_BLOBS: http://minio:9000/quorate
      QUORATE_S3_ACCESS_KEY: ${S3_ACCESS_KEY:-} # only to warn of one that is known; it gets no secret
    ports: ["${PUBLIC_LISTEN:-443}:8443"]
    depends_on: # with those of `relay`, which Compose 2.32 does not inherit
      volumes: {condition: service_completed_successfully}
      redis: {condition: service_healthy, restart: true}
      minio: {condition: service_healthy}
    healthcheck:
      test: [CMD, bash, -c, ": </dev/tcp/127.0.0.1/8443"]
      interval: 5s
      timeout: 5s
      retries: 24
    stop_signal: SIGINT

  orchestrator:
    command: [quorate, service]
    environment:
      QUORATE_S3_PUBLIC: https://${PUBLIC_ADDRESS:-${PUBLIC}}
      QUORATE_S3_POOL: http://minio:9000
      QUORATE_METRICS: "" # several runs cannot share one port
      QUORATE_SERVICE_METRICS: "0.0.0.0:9464" # for the profile `metrics`; not published
      QUORATE_COMMANDS: &commands |
        up, service: docker compose up --detach --no-recreate
        run --resume: docker compose exec orchestrator quorate submit --resume
        join, approve, check FILE: quorate {}
        evaluate * --at: docker compose exec orchestrator quorate {}
        adapt, evaluate, export, predict, review, serve, report * --html: docker compose run --rm quorate {}
        *: docker compose exec orchestrator quorate {}
    depends_on:
      gateway: {condition: service_healthy}
    restart: unless-stopped

  flower:
    environment: {QUORATE_COMMANDS: *commands}

  # Sites train on their own images. The pool only distils, for methods with public images.
  worker:
    deploy:
      replicas: 1

  # `orchestrator` is the service.
  init: &unused
    deploy:
      replicas: 0
  service: *unused
  results: *unused
