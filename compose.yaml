# The whole system on one machine. `docker compose up` runs the demo, and `DATA=/path/to/images docker compose up`
# trains on your own folder. The result lands in results/. More workers: `--scale worker=5`.
# GPUs for the workers: `-f compose.yaml -f compose.gpu.yaml`. Signatures: compose.signed.yaml.
# A coordinator for sites: compose.public.yaml. A site: compose.site.yaml. See docs/deploy.md.
name: quorate

# Every container: no root, no capability, nothing to write on but /tmp and its volumes. `results` has one exception.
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
  image: ${QUORATE_IMAGE:-quorate:local}
  pull_policy: never

# One broker for all, Flower included: transport options that differ would redeliver running tasks.
x-broker: &broker
  QUORATE_BUS: redis://redis:6379/0
  QUORATE_STATE: redis://redis:6379/1
  QUORATE_REDIS_PASSWORD_FILE: /secrets/redis/password
  QUORATE_REDIS_PASSWORD: &redis-password ${REDIS_PASSWORD:-}

# The object store, with the key that may do everything in it.
x-store: &store
  QUORATE_BLOBS: http://minio:9000/quorate
  QUORATE_S3_ACCESS_KEY_FILE: /secrets/s3/access-key
  QUORATE_S3_ACCESS_KEY: &s3-access-key ${S3_ACCESS_KEY:-}
  QUORATE_S3_SECRET_KEY_FILE: /secrets/s3/password
  QUORATE_S3_SECRET_KEY: &s3-password ${S3_PASSWORD:-}

# How a published model is downloaded. Variables that the host has not set stay unset.
x-download: &download
  HTTPS_PROXY:
  HF_ENDPOINT:
  HF_HUB_OFFLINE:

# The user's images. Docker refuses a folder that does not exist.
x-data: &data {type: bind, source: "${DATA:-./experiments}", target: /data, read_only: true}

services:
  # Makes random secrets at the first start, and keeps them. Each has a volume of its own, which only the services that
  # need it mount. A value from .env replaces the kept one. Services also get that value as a variable, so that Compose
  # restarts them when it changes.
  secrets:
    <<: *quorate
    environment:
      REDIS_PASSWORD: *redis-password
      S3_ACCESS_KEY: *s3-access-key
      S3_PASSWORD: *s3-password
      FLOWER_PASSWORD: &flower-password ${FLOWER_PASSWORD:-}
      GRAFANA_PASSWORD: ${GRAFANA_PASSWORD:-}
    command:
      - sh
      - -c
      - |
        set -e
        quorate --help | grep -q '^ *flower ' ||
          { echo "The image is older than compose.yaml. Run: docker compose up --build"; exit 2; }
        keep() { # keep FILE GIVEN_VALUE RANDOM_BYTES
          if [ -z "$$2" ] && [ -s "/secrets/$$1" ]; then return; fi
          value=$${2:-$$(python -c "import secrets; print(secrets.token_hex($$3))")}
          printf %s "$$value" >"/secrets/$$1.new"
          mv "/secrets/$$1.new" "/secrets/$$1"
        }
        keep redis/password "$$REDIS_PASSWORD" 24
        keep s3/access-key "$$S3_ACCESS_KEY" 10
        keep s3/password "$$S3_PASSWORD" 24
        keep flower/password "$$FLOWER_PASSWORD" 12
        if [ -n "$$FLOWER_PASSWORD" ]; then touch /secrets/flower/chosen; fi
        keep grafana/password "$$GRAFANA_PASSWORD" 12
    network_mode: none
    volumes:
      - redis-secret:/secrets/redis
      - s3-secret:/secrets/s3
      - flower-secret:/secrets/flower
      - grafana-secret:/secrets/grafana
    depends_on:
      volumes: {condition: service_completed_successfully}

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
        echo "user default on #$$(sha256sum </secrets/redis/password | cut -c-64) ~* &* +@all" >>/data/users.new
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
    volumes: ["redis:/data", "redis-secret:/secrets/redis:ro"]
    depends_on:
      secrets: {condition: service_completed_successfully}
    healthcheck:
      test: [CMD-SHELL, 'REDISCLI_AUTH="$$(cat /secrets/redis/password)" valkey-cli ping | grep -q PONG']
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
      MINIO_ROOT_USER_FILE: /secrets/s3/access-key
      MINIO_ROOT_USER: *s3-access-key
      MINIO_ROOT_PASSWORD_FILE: /secrets/s3/password
      MINIO_ROOT_PASSWORD: *s3-password
    volumes:
      # Its image would hand the volume to root; `volumes` has given it to our user.
      - {type: volume, source: blobs, target: /data, volume: {nocopy: true}}
      - s3-secret:/secrets/s3:ro
    ports: ["127.0.0.1:${S3_CONSOLE_PORT:-9001}:9001"]
    depends_on:
      secrets: {condition: service_completed_successfully}
    healthcheck: # says ready before S3 answers: the orchestrator waits for the rest
      test: [CMD, silo, healthcheck, ready]
      interval: 2s
      timeout: 3s
      retries: 30
    restart: unless-stopped

  # A new volume takes its owner from the image that mounts it first: ours.
  volumes:
    <<: *quorate
    build:
      context: .
      dockerfile: infra/deploy/Dockerfile
      args:
        PYTHON_IMAGE: ${PYTHON_IMAGE:-python:3.11-slim-bookworm}
        TORCH_BUILD: ${TORCH_BUILD:-auto}
        TORCH_REQUIREMENTS: ${TORCH_REQUIREMENTS:-}
    command: ["true"]
    network_mode: none
    volumes: ["blobs:/blobs"]

  # With DATA and without EXPERIMENT: writes the experiment as `quorate init` does, and downloads its model.
  init:
    <<: *quorate
    command:
      - python
      - -m
      - quorate.cli._containers
      - prepare
      - /data
      - /proposed/experiment.yaml
      - --host-folder=${DATA:-}
      - --unless=${EXPERIMENT:-}
      - --options=${INIT_OPTIONS:-}
    environment: *download
    volumes: ["cache:/cache", "proposed:/proposed", *data]
    depends_on:
      volumes: {condition: service_completed_successfully}

  # Holds no storage credentials: a task brings a grant for each blob it may read or write.
  worker:
    <<: *quorate
    command: [quorate, worker, --pool]
    environment:
      <<: [*broker, *download]
      QUORATE_DEVICE: ${QUORATE_DEVICE:-auto}
    stop_grace_period: 25s # more than the 5 s in which a running task may finish, and the time to leave
    volumes:
      - cache:/cache # features and weights, once for all workers
      - ./experiments:/app/experiments:ro
      - *data
      - redis-secret:/secrets/redis:ro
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
      test: # never through a proxy
        - CMD
        - python
        - -c
        - import urllib.request as u; u.build_opener(u.ProxyHandler({})).open('http://127.0.0.1:7460/public-key', timeout=3)
      interval: 5s
      timeout: 5s
      retries: 24
    restart: unless-stopped

  # Runs one experiment to its end and leaves. Never sees data, never loads a backbone. While it runs it holds a lock,
  # for which `results` waits.
  orchestrator:
    <<: *quorate
    command:
      - sh
      - -c
      - exec flock --no-fork /app/runs quorate run "$${1:-experiments/demo.yaml}"
      - sh
      - ${EXPERIMENT:-${DATA:+/proposed/experiment.yaml}}
    environment:
      <<: [*broker, *store]
      QUORATE_METRICS: "0.0.0.0:9464" # for the profile `metrics`; not published
      QUORATE_KEY_HOLDER: ${KEY_HOLDER:-http://key-holder:7460}
    networks: [default, key-holder]
    volumes:
      - runs:/app/runs
      - ./experiments:/app/experiments:ro
      - proposed:/proposed:ro
      - redis-secret:/secrets/redis:ro
      - s3-secret:/secrets/s3:ro
    depends_on:
      init: {condition: service_completed_successfully}
      redis: {condition: service_healthy}
      minio: {condition: service_healthy}
      key-holder: {condition: service_healthy}
      worker: {condition: service_started}

  # Copies the run to the host when it has ended, and writes its page. It starts as root only to become the owner of
  # this checkout, so that the files belong to that user.
  results:
    <<: *quorate
    user: "0:0"
    cap_add: [CHOWN, SETGID, SETUID]
    init: false # it would stay root, and could not pass a signal on to that user
    command:
      - python
      - -m
      - quorate.cli._containers
      - deliver
      - /results
      - --owner-of=/app/experiments
      - --host-folder=${RESULTS:-results}
    environment:
      HOME: /tmp
    network_mode: none
    volumes:
      - runs:/app/runs:ro
      - ./experiments:/app/experiments:ro
      - {type: bind, source: "${RESULTS:-./results}", target: /results, bind: {create_host_path: true}}
    depends_on:
      orchestrator: {condition: service_started}

  # Celery Flower and the live page, which reads the runs from the store and from their folders.
  flower:
    <<: *quorate
    # The log shows the password only if the user has not chosen it, at this start or an earlier one.
    command:
      - sh
      - -c
      - |
        set -e
        password=$$(cat /secrets/flower/password)
        if [ -e /secrets/flower/chosen ]; then shown="as you set it in FLOWER_PASSWORD"; else shown=$$password; fi
        echo "Celery Flower: http://127.0.0.1:${FLOWER_PORT:-5555}  user ops, password $$shown"
        echo "Live page:     http://127.0.0.1:${FLOWER_PORT:-5555}/federation"
        FLOWER_BASIC_AUTH="ops:$$password" exec quorate flower
    environment:
      <<: [*broker, *store]
      CHOSEN_PASSWORD: *flower-password # only so that Compose restarts it
      FLOWER_ADDRESS: 0.0.0.0
      FLOWER_PERSISTENT: "true"
      FLOWER_DB: /flower/flower
      FLOWER_STATE_SAVE_INTERVAL: "10000" # ms
      FLOWER_PURGE_OFFLINE_WORKERS: "600" # s
      FLOWER_MAX_TASKS: "20000"
    volumes:
      - flower:/flower
      - runs:/app/runs:ro
      - flower-secret:/secrets/flower:ro
      - redis-secret:/secrets/redis:ro
      - s3-secret:/secrets/s3:ro
    ports: ["127.0.0.1:${FLOWER_PORT:-5555}:5555"]
    depends_on:
      volumes: {condition: service_completed_successfully}
      redis: {condition: service_healthy}
    healthcheck:
      test: # never through a proxy
        - CMD
        - python
        - -c
        - import urllib.request as u; u.build_opener(u.ProxyHandler({})).open('http://127.0.0.1:5555/healthcheck', timeout=3)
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
      - ./infra/deploy/alerts.yml:/etc/prometheus/alerts.yml:ro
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
      GF_SECURITY_ADMIN_PASSWORD__FILE: /secrets/grafana/password
      GF_SECURITY_DISABLE_GRAVATAR: "true"
      GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH: /etc/grafana/dashboards/quorate.json
      # Nothing leaves this machine, and nothing is fetched.
      GF_ANALYTICS_REPORTING_ENABLED: "false"
      GF_ANALYTICS_CHECK_FOR_UPDATES: "false"
      GF_ANALYTICS_CHECK_FOR_PLUGIN_UPDATES: "false"
      GF_NEWS_NEWS_FEED_ENABLED: "false"
      GF_PLUGINS_PREINSTALL_DISABLED: "true"
      GF_PLUGINS_PLUGIN_ADMIN_ENABLED: "false"
      # Docker may give every container a proxy. The queries to Prometheus and the health check would go there.
      HTTP_PROXY: ""
      http_proxy: ""
    volumes:
      - grafana:/var/lib/grafana
      - grafana-secret:/secrets/grafana:ro
      - ./infra/deploy/grafana/provisioning:/etc/grafana/provisioning:ro
      - ./infra/deploy/grafana/dashboards:/etc/grafana/dashboards:ro
    ports: ["127.0.0.1:${GRAFANA_PORT:-3000}:3000"]
    depends_on:
      secrets: {condition: service_completed_successfully}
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
  proposed:
  redis-secret:
  s3-secret:
  flower-secret:
  grafana-secret:
