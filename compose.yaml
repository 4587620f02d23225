# The whole system on one machine (docs/compose.md). `docker compose up` runs the demo, and
# `DATA=/path/to/images docker compose up` trains on your own folder. Every result lands in results/.
#
#   prepare, then exit   volumes        builds the image, and gives new volumes to its user
#                        secrets        makes the passwords
#                        init           writes an experiment for DATA, and downloads its model
#   stay up              redis          the queues of tasks, and the state of runs
#                        minio          models and updates
#                        worker         trains and scores; there are three
#                        key-holder     the second party of secure aggregation
#                        service        drives the rounds of all runs
#                        copier         copies each result to results/
#                        flower         Celery Flower and the live page
#   follow one run       orchestrator   submits the experiment, and shows its progress
#                        results        says where the result is
#   `run --rm NAME`      owners         writes compose.owners.yaml, with one container per owner in DATA
#                        quorate        predicts, evaluates and exports on the files of this clone
#   profile `metrics`    prometheus     keeps the metrics
#                        grafana        draws them
#
# Other files add GPUs, signatures or a public port. Name them in COMPOSE_FILE in .env (docs/compose.md).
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
  image: ${QUORATE_IMAGE:-quorate:local}
  pull_policy: never

# The exception: what writes the host's files starts as root, only to become the user who owns this clone.
x-as-host-user: &as-host-user
  <<: *quorate
  user: "0:0"
  cap_add: [CHOWN, SETGID, SETUID]
  init: false # it would stay root, and could not pass a signal on to that user
  network_mode: none

# The log shows the run, and of the rest only what needs attention. Commands in messages are those of this host.
x-messages: &messages
  QUORATE_LOG: ${QUORATE_LOG:-warning}
  QUORATE_COMMANDS: |
    init YOUR_FOLDER: DATA=YOUR_FOLDER docker compose up
    up, service: docker compose up --detach --no-recreate service
    run --resume: docker compose exec service quorate submit --resume
    join, approve, check FILE: quorate {}
    evaluate * --at: docker compose exec service quorate {}
    adapt, evaluate, export, predict, review, serve, report * --html: docker compose run --rm quorate {}
    *: docker compose exec service quorate {}

# A health check that starts no Python and uses no proxy. Its arguments are a port and a path.
x-answers: &answers >-
  exec 3<>/dev/tcp/127.0.0.1/$$0 && printf 'GET %s HTTP/1.0\r\nHost: 127.0.0.1\r\n\r\n' $$1 >&3 &&
  [[ $$(cat <&3) == HTTP/1.?\ 200* ]]

# The shell scripts that the Helm charts use too.
x-scripts: &scripts infra/deploy/charts/quorate/templates/shared/_services.yaml

# What the services of one `docker compose up` have in common. Compose replaces them when it changes.
x-request: &request
  REQUEST: ${DATA:-} ${EXPERIMENT:-} ${INIT_OPTIONS:-}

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
  QUORATE_S3_CREDENTIALS_FILE: ${S3_CREDENTIALS_FILE:-}

# How a published model is downloaded. Variables that the host has not set stay unset.
x-download: &download
  HTTPS_PROXY:
  HF_ENDPOINT:
  HF_HUB_OFFLINE:

# The user's images. Docker refuses a folder that does not exist.
x-data: &data
  {type: bind, source: "${DATA:-./experiments}", target: /data, read_only: true, bind: {create_host_path: false}}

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
    extends: {file: *scripts, service: redis} # its command and its health check
    image: ${VALKEY_IMAGE:-valkey/valkey:9.1.4-alpine}
    user: "999:1000" # the image's own user, who owns /data there
    environment:
      REDISCLI_AUTH: *redis-password
    volumes: ["redis:/data", "redis-secret:/secrets/redis:ro"]
    depends_on:
      secrets: {condition: service_completed_successfully}
    healthcheck:
      interval: 2s
      timeout: 3s
      retries: 30
    restart: unless-stopped

  # Silo is the MinIO that is still published; few maintain it, so the digest decides what runs. Any S3 does that
  # honours If-None-Match. If you set S3_IMAGE, follow https://silo.pgsty.com/about/security-advisories/: in releases
  # before 16 September 2026, a presigned URL to write one object also lets its holder copy any other.
  minio:
    <<: *hardened
    image: ${S3_IMAGE:-pgsty/silo:RELEASE.2026-11-12T00-00-00Z@sha256:c20d112390b9a9ce8c11b8af95ad35bcaa62f4759663c09c936cd8d2b511f329}
    command: [server, /data, --console-address, ":9001"]
    attach: false # a run says when the store fails; `docker compose logs minio` has its own lines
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
        PYTHON_IMAGE: ${PYTHON_IMAGE:-python:3.14-slim-bookworm}
        TORCH_BUILD: ${TORCH_BUILD:-auto}
        TORCH_REQUIREMENTS: ${TORCH_REQUIREMENTS:-}
    command: ["true"]
    network_mode: none
    # `down --volumes` leaves those that no started service names.
    volumes: ["blobs:/blobs", "home:/home/user"]

  # With DATA: writes the experiment as `quorate init` does, unless EXPERIMENT names one, and downloads its model. It
  # also copies a folder of up to COPY_MB for the run, which then goes on when the workers get another DATA.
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
      - --copy-mb=${COPY_MB:-2000}
    environment:
      <<: [*download, *messages]
    volumes:
      - cache:/cache
      - proposed:/proposed
      - copies:/copies
      - submitted:/app/.quorate:ro
      - ./experiments:/app/experiments:ro
      - *data
    depends_on:
      secrets: {condition: service_completed_successfully}

  # Holds no storage credentials: a task brings a grant for each blob it may read or write.
  worker:
    <<: *quorate
    extends: {file: *scripts, service: worker} # its health check
    command: [quorate, worker, --pool]
    environment:
      <<: [*broker, *download, *messages]
      QUORATE_HEARTBEAT: /tmp/heartbeat
      QUORATE_DEVICE: ${QUORATE_DEVICE:-auto}
    stop_grace_period: 10m30s # it finishes its task, which has ten minutes by default
    volumes:
      - cache:/cache # features and weights, once for all workers
      - ./experiments:/app/experiments:ro
      - *data
      - copies:/copies:ro
      - redis-secret:/secrets/redis:ro
    depends_on:
      volumes: {condition: service_completed_successfully}
      redis: {condition: service_healthy}
    deploy:
      replicas: 3
    healthcheck:
      interval: 5s
      timeout: 5s
      start_period: 10m # torch may load from a cold disk
    restart: unless-stopped

  # The second party of secure aggregation. Only it mounts its key. To hide updates from the operator of this machine,
  # somebody else must run it: KEY_HOLDER is then its address.
  key-holder:
    <<: *quorate
    command: [quorate, key-holder, serve, --folder, /key-holder, --host, 0.0.0.0]
    volumes: ["key-holder:/key-holder"]
    networks: [key-holder] # only the loops reach it
    depends_on:
      volumes: {condition: service_completed_successfully}
    healthcheck:
      test: [CMD, bash, -c, *answers, "7460", /public-key]
      interval: 5s
      timeout: 5s
      retries: 24
    restart: unless-stopped

  # Owns the loops of all submitted runs, and resumes them after a restart. Never sees data, never loads a backbone.
  service:
    <<: *quorate
    # The port is for the profile `metrics`, and is not published. A command beside the service must not take it.
    command: [env, "QUORATE_METRICS=0.0.0.0:9464", python, -m, quorate.cli._containers, serve]
    environment: &loop
      <<: [*broker, *store, *messages]
      QUORATE_KEY_HOLDER: ${KEY_HOLDER:-http://key-holder:7460}
      HOST_FOLDER: ${DATA:-} # it stops when DATA changes, before any worker has the new folder
    networks: [default, key-holder]
    volumes: &loop-volumes
      - runs:/app/runs
      - submitted:/app/.quorate
      - ./experiments:/app/experiments:ro
      - proposed:/proposed:ro
      - redis-secret:/secrets/redis:ro
      - s3-secret:/secrets/s3:ro
    depends_on: &loop-needs
      redis: {condition: service_healthy}
      minio: {condition: service_healthy}
      key-holder: {condition: service_healthy}
      worker: {condition: service_started}
    restart: unless-stopped

  # Submits one experiment, shows its run, and exits with the run's exit code. The run does not depend on it, and a stop
  # waits for the submission. While it lives it holds a lock, for which `results` waits.
  orchestrator:
    <<: *quorate
    command:
      - sh
      - -c
      - |
        trap 'is_stopped=1' TERM
        exec 3</app/runs && flock 3
        run=$$(python -m quorate.cli._containers submit "$${1:-$${PROPOSED:-experiments/demo.yaml}}" /proposed) || exit
        [ -z "$$is_stopped" ] || exit 130
        exec quorate watch "$$run"
      - sh
      - ${EXPERIMENT:-${DATA:+/proposed/experiment.yaml}}
    environment:
      <<: [*loop, *request]
      QUORATE_METRICS: "0.0.0.0:9464" # for a run by hand
    stop_grace_period: 2m
    networks: [default, key-holder]
    volumes: *loop-volumes
    depends_on:
      <<: *loop-needs
      init: {condition: service_completed_successfully}
      service: {condition: service_started}
      copier: {condition: service_started}

  # Copies the result of every run to the host, and writes its page.
  copier:
    <<: *as-host-user
    command: [python, -m, quorate.cli._containers, copy, /results, --owner-of=/app/experiments, --record=/delivered]
    environment: &delivery
      HOME: /tmp
      HOST_FOLDER: ${RESULTS:-results}
    volumes: &delivery-volumes
      - runs:/app/runs:ro
      - delivered:/delivered
      - ./experiments:/app/experiments:ro
      - {type: bind, source: "${RESULTS:-./results}", target: /results, bind: {create_host_path: true}}
    depends_on:
      secrets: {condition: service_completed_successfully}
    restart: unless-stopped

  # Ends when the orchestrator's result is on the host, and prints the last lines.
  results:
    <<: *as-host-user
    command:
      - python
      - -m
      - quorate.cli._containers
      - deliver
      - /results
      - --owner-of=/app/experiments
      - --record=/delivered
      - --host-folder=${RESULTS:-results}
      - --port=${FLOWER_PORT:-5555}
      - --prefix=${FLOWER_URL_PREFIX:-}
    environment:
      <<: [*delivery, *request]
    volumes: *delivery-volumes
    depends_on:
      orchestrator: {condition: service_started}

  # `docker compose run --rm owners` writes compose.owners.yaml, with one site for each folder in DATA.
  owners:
    <<: *as-host-user
    profiles: [commands]
    command:
      - python
      - -m
      - quorate.cli._containers
      - owners
      - /data
      - /clone
      - --host-folder=${DATA:-}
      - --options=${INIT_OPTIONS:-}
      - --compose-files=${COMPOSE_FILE:-}
    environment: {HOME: /tmp, QUORATE_CACHE: /tmp/cache}
    volumes: [".:/clone", *data]
    depends_on:
      secrets: {condition: service_completed_successfully}

  # `docker compose run --rm quorate predict RUN IMAGES` uses a model on files of this clone. It has no secret.
  quorate:
    <<: *as-host-user
    profiles: [commands]
    entrypoint: [python, -m, quorate.cli._containers, call]
    command: [--help]
    environment:
      <<: [*download, *messages]
      USER: quorate # torch needs a name for the user
      HOME: /home/user
      QUORATE_CACHE: /home/user/cache
      HF_HOME: /home/user/huggingface
      TORCH_HOME: /home/user/torch
    network_mode: host # for `serve`, which listens on 127.0.0.1
    volumes: [".:/clone", "home:/home/user", "runs:/app/runs:ro", "cache:/cache:ro"]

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
        prefix=$$(printf %s "$$FLOWER_URL_PREFIX" | sed 's|^/*||; s|/*$$||')
        address="http://127.0.0.1:${FLOWER_PORT:-5555}$${prefix:+/$$prefix}"
        echo "Celery Flower: $$address  user ops, password $$shown"
        echo "Live page:     $$address/federation"
        FLOWER_BASIC_AUTH="ops:$$password" exec quorate flower --logging="${QUORATE_LOG:-error}"
    environment:
      <<: [*broker, *store, *messages]
      FLOWER_PROTECT_METRICS: ${FLOWER_PROTECT_METRICS:-true}
      FLOWER_URL_PREFIX: ${FLOWER_URL_PREFIX:-}
      CHOSEN_PASSWORD: *flower-password # only so that Compose restarts it
      FLOWER_ADDRESS: 0.0.0.0
      FLOWER_PERSISTENT: "true"
      FLOWER_DB: /flower/flower
      FLOWER_STATE_SAVE_INTERVAL: "10000" # ms
      FLOWER_PURGE_OFFLINE_WORKERS: "600" # s
      FLOWER_MAX_TASKS: "20000"
    volumes:
      - flower:/flower
      - submitted:/app/.quorate:ro
      - runs:/app/runs:ro
      - flower-secret:/secrets/flower:ro
      - redis-secret:/secrets/redis:ro
      - s3-secret:/secrets/s3:ro
    ports: ["127.0.0.1:${FLOWER_PORT:-5555}:5555"]
    depends_on:
      volumes: {condition: service_completed_successfully}
      redis: {condition: service_healthy}
    healthcheck:
      test: [CMD, bash, -c, *answers, "5555", /healthcheck]
      interval: 10s
      timeout: 5s
      retries: 6
    restart: unless-stopped

  # Metrics of loop and workers, kept and drawn: docker compose --profile metrics up --detach --no-recreate grafana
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
      - flower-secret:/secrets/flower:ro
    ports: ["127.0.0.1:${PROMETHEUS_PORT:-9090}:9090"]
    depends_on:
      secrets: {condition: service_completed_successfully}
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
  submitted:
  copies:
  empty: # for infra/deploy/owners.yaml
  delivered:
  home:
  redis-secret:
  s3-secret:
  flower-secret:
  grafana-secret:
