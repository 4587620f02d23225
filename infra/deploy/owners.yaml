# The parts of a stack with one container per owner (docs/compose.md). `docker compose run --rm owners` writes
# compose.owners.yaml, whose services extend these, and which is laid over compose.yaml.
x-quorate: &quorate
  image: ${QUORATE_IMAGE:-quorate:local}
  pull_policy: never
  user: "10001:10001"
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  init: true
  tmpfs: [/tmp]

x-with-keys: &with-keys
  <<: *quorate
  environment: &with-keys-environment
    QUORATE_BUS: redis://redis:6379/0
    QUORATE_STATE: redis://redis:6379/1
    QUORATE_REDIS_PASSWORD_FILE: /secrets/redis/password
    QUORATE_REDIS_PASSWORD: ${REDIS_PASSWORD:-}
    QUORATE_KEYS: /keys
    QUORATE_LOG: ${QUORATE_LOG:-warning}
  volumes: ["keys:/keys", "redis-secret:/secrets/redis:ro"]

# They take the place of DATA and its copies, so that no container has all images. A tmpfs would not do: for a mount
# without a source, Compose passes on the mount of the container that it replaces.
x-no-data: &no-data empty:/data:ro
x-no-copies: &no-copies empty:/copies:ro

# As in compose.yaml, with the files of this stack where a command needs them.
x-commands: &commands
  QUORATE_COMMANDS: |
    up, service: docker compose -f compose.yaml -f compose.owners.yaml up --detach --no-recreate service
    run --resume: docker compose exec service quorate submit --resume
    join, approve, check FILE: quorate {}
    evaluate * --at: docker compose exec service quorate {}
    adapt, evaluate, export, predict, review, serve, report * --html: docker compose -f compose.yaml -f compose.owners.yaml run --rm quorate {}
    *: docker compose exec service quorate {}

services:
  # An ordinary site. It adds its owner's folder, a volume for its key, ledger and features, and one with its invitation.
  site:
    <<: *quorate
    command: [python, -m, quorate.cli._containers, join, /invitation/site.invitation, /images]
    working_dir: /site
    environment:
      QUORATE_CACHE: /site/cache
      HF_HOME: /site/cache/huggingface
      TORCH_HOME: /site/cache/torch
      PROTECTION: ${PROTECTION:-} # noise, masks or none; a new site has noise
      LOOK_ALIKES: ${LOOK_ALIKES:-} # group or distinct, if the log asks about pictures that look like copies
      QUORATE_WEIGHTS: /weights
      QUORATE_DEVICE: ${QUORATE_DEVICE:-auto}
      QUORATE_LOG: ${QUORATE_LOG:-warning}
      QUORATE_HEARTBEAT: /tmp/heartbeat
      HTTPS_PROXY: # this and the next two are for a model that `init` has not downloaded
      HF_ENDPOINT:
      HF_HUB_OFFLINE:
    networks: [sites] # it reaches Redis and the store only through the gateway
    volumes: ["weights:/weights:ro"]
    depends_on: # not on `invite`, or a new owner would make Compose replace all sites
      gateway: {condition: service_healthy}
      relay: {condition: service_started}
    stop_grace_period: 10m30s # it finishes its task, which has ten minutes by default
    healthcheck:
      test: [CMD-SHELL, "find /tmp/heartbeat -newermt '-30 seconds' | grep -q ."]
      interval: 3s
      timeout: 5s
      start_period: 24h # the first start checks every image
    restart: unless-stopped

  # As the worker of compose.gpu.yaml, but it does not build the image. Each site uses one GPU, in turn.
  gpu:
    image: ${GPU_IMAGE:-${QUORATE_IMAGE:-quorate:local}-cuda}
    environment:
      QUORATE_DEVICE: ${QUORATE_DEVICE:-cuda} # it stops if it can use no GPU
    deploy:
      replicas: 1
      resources:
        reservations:
          devices:
            - {driver: nvidia, count: all, capabilities: [gpu]}

  gateway:
    <<: *with-keys
    command: [sh, -c, "exec quorate gateway --public gateway:8443 >/dev/null"] # errors go to stderr
    environment:
      <<: *with-keys-environment
      QUORATE_BLOBS: http://minio:9000/quorate
    networks: [default, sites]
    depends_on:
      redis: {condition: service_healthy}
      minio: {condition: service_healthy}
    healthcheck:
      test: [CMD, bash, -c, ": </dev/tcp/127.0.0.1/8443"]
      interval: 3s
      timeout: 5s
      retries: 40
    stop_signal: SIGINT
    restart: unless-stopped

  relay:
    <<: *with-keys
    command: [quorate, relay]
    depends_on:
      redis: {condition: service_healthy}
    restart: unless-stopped

  invite:
    <<: *with-keys
    command: [python, -m, quorate.cli._containers, invite, /invitations]
    depends_on:
      gateway: {condition: service_healthy}

  # The others change services of compose.yaml.
  volumes:
    command: [sh, -c, "quorate keys init >/dev/null"]
    environment: {QUORATE_KEYS: /keys}
    volumes: ["keys:/keys"]

  # Starts when all sites are connected.
  init:
    command:
      - python
      - -m
      - quorate.cli._containers
      - prepare-sites
      - /proposed/experiment.yaml
      - --unless=${EXPERIMENT:-}
      - --options=${INIT_OPTIONS:-}
    environment:
      <<: [*with-keys-environment, *commands]
      QUORATE_WEIGHTS: /weights
      ASKED_FOLDER: ${DATA:-}
    volumes:
      - *no-data
      - *no-copies
      - keys:/keys:ro
      - redis-secret:/secrets/redis:ro
      - weights:/weights
    depends_on:
      invite: {condition: service_completed_successfully}

  service:
    environment: &loop
      <<: *commands
      QUORATE_KEYS: /keys
      QUORATE_S3_PUBLIC: https://gateway:8443
    volumes: ["keys:/keys"]

  orchestrator:
    environment:
      <<: *loop
      PROPOSED: /proposed/experiment.yaml
    volumes: ["keys:/keys"]

  flower:
    environment: {<<: *commands, QUORATE_KEYS: /keys}
    volumes: ["keys:/keys:ro"]

  worker:
    # `down --volumes` deletes only what a service names. This one has no container, and its user cannot enter /root.
    volumes: [*no-data, *no-copies, "copies:/root/copies:ro"]
    deploy:
      replicas: 0
