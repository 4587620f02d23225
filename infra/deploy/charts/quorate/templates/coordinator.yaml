{{- $values := deepCopy .Values.coordinator }}
{{- $_ := set $values.podAnnotations "kubectl.kubernetes.io/default-container" "service" }}
{{- $container := include "quorate.container" .Values.image }}
{{- $gateway := .Values.gateway }}
{{- include "quorate.singlePod" (list . "coordinator" $values) }}
      initContainers:
        - name: keys # gives a new claim its first keys, to which those of sites are added
          {{- $container | nindent 10 }}
          command:
            - sh
            - -c
            - |
              set -e
              [ ! -e /keys/keyring.json ] || exit 0
              [ -e /secrets/keys/keyring.json ] || { echo "coordinator.existingSecret needs keyring.json for a new claim"; exit 2; }
              install -D -m 600 /secrets/keys/key /keys/pool/key
              install -m 600 /secrets/keys/keyring.json /keys/keyring.new
              sync /keys/keyring.new
              mv /keys/keyring.new /keys/keyring.json
          resources: {{ toJson $gateway.resources }}
          volumeMounts:
            - {name: data, mountPath: /keys, subPath: keys}
            - {name: keys-secret, mountPath: /secrets/keys, readOnly: true}
        {{- if .Values.caSecret }}
        - name: ca # adds the public CAs for the service, because downloads of models trust only SSL_CERT_FILE
          {{- $container | nindent 10 }}
          command: [sh, -c, cat /etc/ssl/certs/ca-certificates.crt /secrets/ca/ca.crt >/trusted/ca.crt]
          resources: {{ toJson $gateway.resources }}
          volumeMounts:
            - {name: tmp, mountPath: /trusted, subPath: trusted}
            {{- include "quorate.caMount" . | indent 12 }}
        {{- end }}
        {{- if and $gateway.enabled (not .Values.redis.url) }}
        {{- include "quorate.awaitValkey" (list . .Values.image) | nindent 8 }}
        {{- end }}
      # These share no process namespace, or the gateway could read the secrets of the service. tini is their process 1.
      containers:
        - name: service
          {{- $container | nindent 10 }}
          command: [tini, --, quorate, service, --max-runs, {{ int $values.maxRuns | quote }}]
          {{- $own := list (include "quorate.loopEnv" .) "QUORATE_SERVICE_METRICS: '[::]:9464'" | join "\n" }}
          env:
            {{- include "quorate.env" (list . $own list) | nindent 12 }}
          ports: [{name: metrics, containerPort: 9464}]
          {{- include "quorate.probes" "tcpSocket: {port: metrics}" | nindent 10 }}
          resources: {{ toJson $values.resources }}
          volumeMounts:
            - {name: data, mountPath: /app, subPath: app}
            - {name: data, mountPath: /keys, subPath: keys}
            - {name: data, mountPath: /cache, subPath: cache}
            - {name: tmp, mountPath: /tmp, subPath: service}
            - {name: redis-secret, mountPath: /secrets/redis, readOnly: true}
            - {name: s3-secret, mountPath: /secrets/s3, readOnly: true}
            {{- if .Values.caSecret }}
            - {name: tmp, mountPath: /secrets/ca, subPath: trusted, readOnly: true}
            {{- end }}
            {{- with $values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
        - name: flower
          {{- $container | nindent 10 }}
          command: [tini, --, quorate, flower, --logging=error]
          {{- $own = list (include "quorate.loopEnv" .) (include "quorate.flowerEnv" .) | join "\n" }}
          {{- $secret := dict "name" (include "quorate.secretName" (list . "flower" .Values.flower)) "key" "password" }}
          {{- $password := dict "name" "OPS_PASSWORD" "valueFrom" (dict "secretKeyRef" $secret) }}
          {{- $login := dict "name" "FLOWER_BASIC_AUTH" "value" "ops:$(OPS_PASSWORD)" }}
          env:
            {{- include "quorate.env" (list . $own (list $password $login)) | nindent 12 }}
          ports: [{name: flower, containerPort: 5555}]
          {{- include "quorate.probes" "httpGet: {port: flower, path: /healthcheck}" | nindent 10 }}
          resources: {{ toJson .Values.flower.resources }}
          volumeMounts:
            - {name: data, mountPath: /app, subPath: app, readOnly: true}
            - {name: data, mountPath: /keys, subPath: keys, readOnly: true}
            - {name: data, mountPath: /flower, subPath: flower}
            - {name: tmp, mountPath: /tmp, subPath: flower}
            - {name: redis-secret, mountPath: /secrets/redis, readOnly: true}
            - {name: s3-secret, mountPath: /secrets/s3, readOnly: true}
            {{- include "quorate.caMount" . | indent 12 }}
            {{- with $values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
        {{- if $gateway.enabled }}
        {{- $own = list (include "quorate.brokerEnv" .) "QUORATE_KEYS: /keys" | join "\n" }}
        - name: gateway
          {{- $container | nindent 10 }}
          command:
            - tini
            - --
            - quorate
            - gateway
            - {{ printf "--public=%s" (include "quorate.public" .) | quote }}
            - "--listen=[::]:8443"
            {{- if $gateway.tlsSecret }}
            - --certificate=/secrets/tls/tls.crt
            - --key=/secrets/tls/tls.key
            {{- end }}
          env:
            {{- include "quorate.env" (list . (printf "%s\nQUORATE_BLOBS: %q" $own (include "quorate.blobs" .)) list) | nindent 12 }}
          ports: [{name: gateway, containerPort: 8443}]
          {{- include "quorate.probes" "tcpSocket: {port: gateway}" | nindent 10 }}
          resources: {{ toJson $gateway.resources }}
          volumeMounts:
            - {name: data, mountPath: /keys, subPath: keys}
            - {name: tmp, mountPath: /tmp, subPath: gateway}
            - {name: redis-secret, mountPath: /secrets/redis, readOnly: true}
            {{- if $gateway.tlsSecret }}
            - {name: tls, mountPath: /secrets/tls, readOnly: true}
            {{- end }}
        - name: relay
          {{- $container | nindent 10 }}
          command: [tini, --, quorate, relay]
          env:
            {{- include "quorate.env" (list . (printf "%s\nQUORATE_HEARTBEAT: /tmp/heartbeat" $own) list) | nindent 12 }}
          {{- include "quorate.probes" (include "quorate.healthCheck" (list . "worker")) | nindent 10 }}
          resources: {{ toJson $gateway.resources }}
          volumeMounts:
            - {name: data, mountPath: /keys, subPath: keys}
            - {name: tmp, mountPath: /tmp, subPath: relay}
            - {name: redis-secret, mountPath: /secrets/redis, readOnly: true}
        {{- end }}
      volumes:
        - name: data
          persistentVolumeClaim: {claimName: {{ include "quorate.claimName" (list . "coordinator" $values.persistence) }}}
        - {name: tmp, emptyDir: {}}
        - name: keys-secret
          secret: {secretName: {{ include "quorate.secretName" (list . "coordinator" $values) | quote }}}
        {{- include "quorate.secretVolumes" (list . "redis" "s3") | trim | nindent 8 }}
        {{- include "quorate.caVolume" . | indent 8 }}
        {{- with $gateway.tlsSecret }}
        - {name: tls, secret: {secretName: {{ . | quote }}}}
        {{- end }}
        {{- with $values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
---
apiVersion: v1
kind: Service
metadata:
  {{- include "quorate.metadata" (list . "coordinator") | nindent 2 }}
spec:
  selector:
    {{- include "quorate.selectorLabels" (list . "coordinator") | nindent 4 }}
  ports:
    - {name: flower, port: 5555, targetPort: flower}
    - {name: metrics, port: 9464, targetPort: metrics}
---
{{ include "quorate.claim" (list . "coordinator" $values.persistence) }}

{{- define "quorate.flowerEnv" -}}
FLOWER_ADDRESS: "::" {{/* both IPv4 and IPv6 */}}
FLOWER_PERSISTENT: "true"
FLOWER_DB: /flower/flower
FLOWER_STATE_SAVE_INTERVAL: "10000" {{/* ms */}}
FLOWER_PURGE_OFFLINE_WORKERS: "600" {{/* s */}}
FLOWER_MAX_TASKS: "20000"
{{- end }}
