{{- $values := .Values.workers }}
{{- $named := list . "worker" }}
{{- $image := merge (dict) $values.image .Values.image }}

{{- /* The volume of each read-only claim. A pod that names one claim in two volumes may never start. */}}
{{- $readOnly := omit (dict $values.weights.existingClaim "weights" $values.images.existingClaim "images") "" }}
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- include "quorate.metadata" $named | nindent 2 }}
spec:
  {{- if not $values.keda.enabled }}
  replicas: {{ include "quorate.workerCount" . }}
  {{- end }}
  # A new worker may need the GPU of the one that it replaces.
  strategy: {type: RollingUpdate, rollingUpdate: {maxSurge: 0, maxUnavailable: 50%}}
  selector:
    matchLabels:
      {{- include "quorate.selectorLabels" $named | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "quorate.labels" $named | nindent 8 }}
      annotations:
        {{- merge (dict "kubectl.kubernetes.io/default-container" "worker") $values.podAnnotations | toYaml | nindent 8 }}
    spec:
      {{- include "quorate.pod" (list . $values) | nindent 6 }}
      shareProcessNamespace: true # as `init: true` in Compose
      terminationGracePeriodSeconds: {{ include "quorate.gracePeriod" $values }}
      {{- if not .Values.redis.url }}
      initContainers:
        {{- include "quorate.awaitValkey" (list . $image) | nindent 8 }}
      {{- end }}
      containers:
        - name: worker
          {{- include "quorate.container" $image | nindent 10 }}
          command: [quorate, worker, --pool]
          env:
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            {{- include "quorate.env" (list . (include "quorate.workerEnv" .) $values.extraEnv) | nindent 12 }}
          {{- include "quorate.probes" (include "quorate.healthCheck" $named) | nindent 10 }}
          resources: {{ include "quorate.resourcesWithGpus" $values }}
          volumeMounts:
            - {name: cache, mountPath: /cache}
            - {name: tmp, mountPath: /tmp}
            - {name: redis-secret, mountPath: /secrets/redis, readOnly: true}
            - {name: pool-key, mountPath: /secrets/pool, readOnly: true}
            {{- range $path, $folder := dict "/data" $values.images "/weights" $values.weights }}
            {{- with $folder.existingClaim }}
            - {name: {{ get $readOnly . }}, mountPath: {{ $path }}, subPath: {{ $folder.subPath | quote }}, readOnly: true}
            {{- end }}
            {{- end }}
            {{- include "quorate.caMount" . | indent 12 }}
            {{- with $values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        - name: cache
          {{- with $values.cache.existingClaim }}
          persistentVolumeClaim: {claimName: {{ . | quote }}}
          {{- else }}
          emptyDir: {}
          {{- end }}
        - {name: tmp, emptyDir: {}}
        - name: pool-key
          secret:
            secretName: {{ include "quorate.secretName" (list . "coordinator" .Values.coordinator) | quote }}
            items: [{key: key, path: key}]
        {{- /* If only the mount were read-only, Kubernetes would give the files to fsGroup. */}}
        {{- range $claim, $name := $readOnly }}
        - {name: {{ $name }}, persistentVolumeClaim: {claimName: {{ $claim | quote }}, readOnly: true}}
        {{- end }}
        {{- include "quorate.secretVolumes" (list . "redis") | trim | nindent 8 }}
        {{- include "quorate.caVolume" . | indent 8 }}
        {{- with $values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}

{{- define "quorate.workerEnv" -}}
{{ include "quorate.brokerEnv" . }}
QUORATE_COMMANDS: {{ include "quorate.workerCommands" . | quote }}
QUORATE_WORKER_KEY_FILE: /secrets/pool/key
QUORATE_HEARTBEAT: /tmp/heartbeat
QUORATE_WEIGHTS: /weights
{{ include "quorate.deviceEnv" .Values.workers }}
{{- if .Values.caSecret }}
QUORATE_CA_FILE: /secrets/ca/ca.crt
{{- end }}
{{- end }}
