# The shell scripts that compose.yaml and the charts share. Compose extends these services, and the charts read this
# file. Compose and Kubernetes both turn $$ into $.
services:
  redis:
    # The password goes into the ACL file as a hash, so that no process list shows it. Queues are not a
    # cache: nothing may be evicted. A killed server loses nothing, a power cut the last second. The users of sites
    # stay in users.acl.
    command:
      - sh
      - -c
      - |
        set -e
        umask 077
        password=$$(cat /secrets/redis/password)
        touch /data/users.acl
        sed '/^user default /d' /data/users.acl >/data/users.new
        echo "user default on #$$(printf %s "$$password" | sha256sum | cut -c-64) ~* &* +@all" >>/data/users.new
        mv /data/users.new /data/users.acl
        exec valkey-server - <<END
        aclfile /data/users.acl
        dir /data
        save ""
        appendonly yes
        appendfsync everysec
        loglevel $$(case "${QUORATE_LOG:-}" in debug | info) echo notice ;; *) echo warning ;; esac)
        maxmemory 1gb
        maxmemory-policy noeviction
        END
    healthcheck:
      test: [CMD-SHELL, 'REDISCLI_AUTH="$$(cat /secrets/redis/password)" valkey-cli ping | grep -q PONG']

  # It needs QUORATE_HEARTBEAT=/tmp/heartbeat, which a worker touches only while it is connected.
  worker:
    healthcheck:
      test: [CMD-SHELL, "find /tmp/heartbeat -newermt '-30 seconds' | grep -q ."]
