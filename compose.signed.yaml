# Signed tasks and answers, and a Redis user per site (docs/deploy.md). Put this line into .env:
#   COMPOSE_FILE=compose.yaml:compose.signed.yaml
# It creates the keys, and publishes Redis and S3 on 127.0.0.1. For a site that comes through SSH, set
# S3_PUBLIC=http://127.0.0.1:9000 in .env, and add the site:
#   docker compose exec service quorate site add clinic --redis redis://127.0.0.1:6379
services:
  # Makes the keys at the first start.
  volumes:
    command: [quorate, keys, init]
    environment:
      QUORATE_KEYS: /keys
    volumes: ["keys:/keys", "pool-key:/keys/pool"]

  service: &loop
    environment:
      QUORATE_KEYS: /keys
      QUORATE_S3_PUBLIC: ${S3_PUBLIC:-}
    volumes: ["keys:/keys", "pool-key:/keys/pool"]
  orchestrator: *loop

  # Takes the keys of invited sites, and shows sites in Celery Flower.
  relay:
    image: ${QUORATE_IMAGE:-quorate:local}
    pull_policy: never
    command: [quorate, relay]
    environment:
      QUORATE_BUS: redis://redis:6379/0
      QUORATE_STATE: redis://redis:6379/1
      QUORATE_REDIS_PASSWORD_FILE: /secrets/redis/password
      QUORATE_REDIS_PASSWORD: ${REDIS_PASSWORD:-}
      QUORATE_KEYS: /keys
      QUORATE_LOG: ${QUORATE_LOG:-warning}
    volumes: ["keys:/keys", "redis-secret:/secrets/redis:ro"]
    depends_on:
      volumes: {condition: service_completed_successfully}
      redis: {condition: service_healthy, restart: true}
    user: "10001:10001"
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    init: true
    tmpfs: [/tmp]
    restart: unless-stopped

  # The live page lists the sites of the keyring.
  flower:
    environment:
      QUORATE_KEYS: /keys
    volumes: ["keys:/keys:ro"]

  # Has the key of the pool and no other.
  worker:
    environment:
      QUORATE_WORKER_KEY_FILE: /keys/pool/key
    volumes: ["pool-key:/keys/pool:ro"]

  # Sites reach these two ports through SSH, or through a TLS proxy on this machine.
  redis:
    ports: ["127.0.0.1:${REDIS_PORT:-6379}:6379"]
  minio:
    ports: ["127.0.0.1:${S3_PORT:-9000}:9000"]

volumes:
  keys:
  pool-key:
