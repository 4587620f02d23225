# One site in a container (docs/deploy.md). It opens no port. Put the invitation into the folder SITE as
# site.invitation, then: IMAGES=/path/to/images SITE_USER=$(id -u):$(id -g) docker compose -f compose.site.yaml up --detach
# PROTECTION is noise, masks or none. It goes into site.yaml, and a new site has noise.
# LOOK_ALIKES is group or distinct. Set it if the log asks about pictures that look like copies.
# With rootless Docker, set SITE_USER=0:0: root in the container is then your own user.
name: quorate-site

services:
  site:
    image: ${QUORATE_IMAGE:-quorate:local}
    build:
      context: .
      dockerfile: infra/deploy/Dockerfile
      args:
        TORCH_BUILD: ${TORCH_BUILD:-auto}
        TORCH_REQUIREMENTS: ${TORCH_REQUIREMENTS:-}
    command: [quorate, join, site.invitation, /images, "--protection=${PROTECTION:-}", "--look-alikes=${LOOK_ALIKES:-}"]
    working_dir: /site # site.yaml, the credentials, the ledger and the models
    user: ${SITE_USER:?is not set. It is UID:GID of the owner of the folder SITE}
    environment:
      USER: quorate # torch needs a name for the user
      HOME: /tmp
      QUORATE_CACHE: /site/cache
      HF_HOME: /site/cache/huggingface
      TORCH_HOME: /site/cache/torch
      QUORATE_PROXY: ${QUORATE_PROXY:-} # for the coordinator
      QUORATE_DEVICE: ${QUORATE_DEVICE:-auto}
      QUORATE_LOG: ${QUORATE_LOG:-warning}
      QUORATE_HEARTBEAT: /tmp/heartbeat # it is touched only while the site is connected
      QUORATE_COMMANDS: |
        approve, cache, check, delete, init, ledger: docker compose -p quorate-site exec site quorate {}
      HTTPS_PROXY: # this and the next two are for the download of a model; they stay unset unless the host sets them
      HF_ENDPOINT:
      HF_HUB_OFFLINE:
    volumes:
      - {type: bind, source: "${SITE:-./site}", target: /site, bind: {create_host_path: false}}
      - type: bind
        source: "${IMAGES:?is not set. It is the folder of the images}"
        target: /images
        read_only: true
        bind: {create_host_path: false}
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    init: true
    tmpfs: [/tmp]
    stop_grace_period: 10m30s # it finishes its task, which has ten minutes by default
    healthcheck:
      test: [CMD-SHELL, "find /tmp/heartbeat -newermt '-30 seconds' | grep -q ."]
      interval: 5s
      timeout: 5s
      start_period: 10m # the first start checks every image
    restart: unless-stopped
