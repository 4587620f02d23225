# The whole system on one machine: `make env`, then `docker compose up`. More workers: `--scale worker=5`.
# GPUs for the workers: `-f compose.yaml -f compose.gpu.yaml`. Signatures: compose.signed.yaml.
# A coordinator for sites: compose.public.yaml. A site: compose.site.yaml. See docs/deploy.md.
name: quorate

# Every container: no root, no capability, nothing to write on but /tmp and its volumes.
x-hardened: &hardened
  user: "10001:10001"
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  init: true
  tmpfs: [/tmp]

# Our own image plays every role. It is built once, by the service `volumes`: a build per service would give the same
# tag to different images in turn, and Compose would take running workers for outdated.
x-quorate: &quorate
  <<: *hardened
  image: &image ${QUORATE_IMAGE:-quorate:local}
  pull_policy: never

# One broker for all, Flower included: transport options that differ would redeliver running tasks.
x-broker: &broker
  QUORATE_BUS: redis://redis:6379/0
  QUORATE_STATE: redis://redis:6379/1
  QUORATE_REDIS_PASSWORD: &redis-password ${REDIS_PASSWORD:?is not set. Run `make env` first}

services:
  redis:
    <<: *hardened
    image: ${VALKEY_IMAGE:-valkey/valkey:9.1.4-alpine}
    user: "999:1000" # the image's own user, who owns /data there
    environment:
      REDISCLI_AUTH: *redis-password
    # The password goes into the ACL file as a hash, so that no process list shows it. Queues are not a
    # cache: nothing may be evicted. A killed server loses nothing, a power cut the last second. The users of sites
    # stay in users.acl.
    command:
      - sh
      - -c
      - |
        set -e
        umask 077
        touch /data/users.acl
        sed '/^user default /d' /data/users.acl >/data/users.new
        echo "user default on #$$(printf %s "$$REDISCLI_AUTH" | sha256sum | cut -c-64) ~* &* +@all" >>/data/users.new
        mv /data/users.new /data/users.acl
        exec valkey-server - <<END
        aclfile /data/users.acl
        dir /data
        save ""
        appendonly yes
        appendfsync everysec
        maxmemory 1gb
        maxmemory-policy noeviction
        END
    volumes: ["redis:/data"]
    healthcheck:
      test: [CMD-SHELL, "valkey-cli ping | grep -q PONG"]
      interval: 2s
      timeout: 3s
      retries: 30
    restart: unless-stopped

  # Silo is the MinIO that is still published; few maintain it, so the digest decides what runs. Any S3 does that
  # honours If-None-Match.
  minio:
    <<: *hardened
    image: ${S3_IMAGE:-pgsty/silo:RELEASE.2026-11-12T00-00-00Z@sha256:c20d112390b9a9ce8c11b8af95ad35bcaa62f4759663c09c936cd8d2b511f329}
    command: [server, /data, --console-address, ":9001"]
    environment:
      MINIO_ROOT_USER: &s3-access-key ${S3_ACCESS_KEY:-quorate} # `make env` adds a random one to an older .env
      MINIO_ROOT_PASSWORD: &s3-password ${S3_PASSWORD:?is not set. Run `make env` first}
    volumes:
      # Its image would hand the volume to root; `volumes` has given it to our user.
      - {type: volume, source: blobs, target: /data, volume: {nocopy: true}}
    ports: ["127.0.0.1:${S3_CONSOLE_PORT:-9001}:9001"]
    depends_on:
      volumes: {condition: service_completed_successfully}
    healthcheck: # says ready before S3 answers: the orchestrator waits for the rest
      test: [CMD, silo, healthcheck, ready]
      interval: 2s
      timeout: 3s
      retries: 30
    restart: unless-stopped

  # A new volume takes its owner from the image that mounts it first: ours.
  volumes:
    <<: *hardened
    image: *image
    build:
      context: .
      dockerfile: infra/deploy/Dockerfile
      args:
        PYTHON_IMAGE: ${PYTHON_IMAGE:-python:3.11-slim-bookworm}
        TORCH_REQUIREMENTS: ${TORCH_REQUIREMENTS:-requirements/torch.txt}
    command: ["true"]
    network_mode: none
    volumes: ["blobs:/blobs"]

  # Holds no storage credentials: a task brings a grant for each blob it may read or write.
  worker:
    <<: *quorate
    command: [quorate, worker, --pool]
    environment: *broker
    stop_grace_period: 25s # more than the 5 s in which a running task may finish, and the time to leave
    volumes:
      - cache:/cache # features and weights, once for all workers
      - ./experiments:/app/experiments:ro
      - ${DATA:-./experiments}:/data:ro
    depends_on:
      volumes: {condition: service_completed_successfully}
      redis: {condition: service_healthy}
    deploy:
      replicas: 3
    healthcheck:
      test: [CMD-SHELL, "celery -A quorate.infra.celery_app inspect ping --timeout 3 | grep -q pool@$$HOSTNAME-"]
      interval: 60s # a ping starts a Python: not more often
      timeout: 20s
      start_period: 30s
    restart: unless-stopped

  # The second party of secure aggregation. Only it mounts its key. To hide updates from the operator of this machine,
  # somebody else must run it: KEY_HOLDER is then its address.
  key-holder:
    <<: *quorate
    command: [quorate, key-holder, serve, --folder, /key-holder, --host, 0.0.0.0]
    volumes: ["key-holder:/key-holder"]
    networks: [key-holder] # only the orchestrator reaches it
    depends_on:
      volumes: {condition: service_completed_successfully}
    healthcheck:
      test: [CMD, python, -c, "import urllib.request as u; u.urlopen('http://127.0.0.1:7460/public-key', timeout=3)"]
      interval: 5s
      timeout: 5s
      retries: 24
    restart: unless-stopped

  # Runs one experiment to its end and leaves. Never sees data, never loads a backbone.
  orchestrator:
    <<: *quorate
    command: [quorate, run, "${EXPERIMENT:-experiments/demo.yaml}"]
    environment:
      <<: *broker
      QUORATE_BLOBS: http://minio:9000/quorate
      QUORATE_S3_ACCESS_KEY: *s3-access-key
      QUORATE_S3_SECRET_KEY: *s3-password
      QUORATE_METRICS: "0.0.0.0:9464" # for the profile `metrics`; not published
      QUORATE_KEY_HOLDER: ${KEY_HOLDER:-http://key-holder:7460}
    networks: [default, key-holder]
    volumes:
      - runs:/app/runs
      - ./experiments:/app/experiments:ro
    depends_on:
      redis: {condition: service_healthy}
      minio: {condition: service_healthy}
      key-holder: {condition: service_healthy}
      worker: {condition: service_started}

  flower:
    <<: *quorate
    command: [celery, -A, quorate.infra.celery_app, flower]
    environment:
      <<: *broker
      FLOWER_BASIC_AUTH: ops:${FLOWER_PASSWORD:?is not set. Run `make env` first}
      FLOWER_READ_ONLY: "true"
      FLOWER_TASKS_COLUMNS: args,state,received,runtime,worker,uuid # args: `v7 client-3 train`
      FLOWER_PERSISTENT: "true"
      FLOWER_DB: /flower/flower
      FLOWER_STATE_SAVE_INTERVAL: "10000" # ms
      FLOWER_PURGE_OFFLINE_WORKERS: "600" # s
      FLOWER_MAX_TASKS: "20000"
    volumes: ["flower:/flower"]
    ports: ["127.0.0.1:${FLOWER_PORT:-5555}:5555"]
    depends_on:
      volumes: {condition: service_completed_successfully}
      redis: {condition: service_healthy}
    healthcheck:
      test: [CMD, python, -c, "import urllib.request as u; u.urlopen('http://127.0.0.1:5555/healthcheck', timeout=3)"]
      interval: 10s
      timeout: 5s
      retries: 6
    restart: unless-stopped

  # Metrics of loop and workers, kept and drawn: docker compose --profile metrics up
  prometheus:
    <<: *hardened
    image: ${PROMETHEUS_IMAGE:-prom/prometheus:v3.13.4}
    profiles: [metrics]
    user: "65534:65534" # the image's own user, who owns /prometheus there
    command:
      - --config.file=/etc/prometheus/prometheus.yml
      - --storage.tsdb.path=/prometheus
      - --storage.tsdb.retention.time=30d
    volumes:
      - prometheus:/prometheus
      - ./infra/deploy/prometheus.yml:/etc/prometheus/prometheus.yml:ro
    ports: ["127.0.0.1:${PROMETHEUS_PORT:-9090}:9090"]
    healthcheck:
      test: [CMD, promtool, check, healthy, "--url=http://127.0.0.1:9090"]
      interval: 10s
      timeout: 5s
      retries: 6
    restart: unless-stopped

  grafana:
    <<: *hardened
    image: ${GRAFANA_IMAGE:-grafana/grafana:13.1.2}
    profiles: [metrics]
    user: "472:0" # the image's own user, who owns /var/lib/grafana there
    environment:
      GF_SECURITY_ADMIN_USER: ops
      GF_SECURITY_ADMIN_PASSWORD: ${GRAFANA_PASSWORD:?is not set. Run `make env` first, or add it to .env}
      GF_SECURITY_DISABLE_GRAVATAR: "true"
      GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH: /etc/grafana/dashboards/quorate.json
      # Nothing leaves this machine, and nothing is fetched.
      GF_ANALYTICS_REPORTING_ENABLED: "false"
      GF_ANALYTICS_CHECK_FOR_UPDATES: "false"
      GF_ANALYTICS_CHECK_FOR_PLUGIN_UPDATES: "false"
      GF_NEWS_NEWS_FEED_ENABLED: "false"
      GF_PLUGINS_PREINSTALL_DISABLED: "true"
      GF_PLUGINS_PLUGIN_ADMIN_ENABLED: "false"
    volumes:
      - grafana:/var/lib/grafana
      - ./infra/deploy/grafana/provisioning:/etc/grafana/provisioning:ro
      - ./infra/deploy/grafana/dashboards:/etc/grafana/dashboards:ro
    ports: ["127.0.0.1:${GRAFANA_PORT:-3000}:3000"]
    depends_on:
      prometheus: {condition: service_healthy}
    healthcheck:
      test: [CMD, wget, -q, --spider, "http://127.0.0.1:3000/api/health"]
      interval: 10s
      timeout: 5s
      retries: 6
    restart: unless-stopped

networks:
  key-holder: {internal: true}

volumes:
  redis:
  key-holder:
  blobs:
  cache:
  runs:
  flower:
  prometheus:
  grafana:
