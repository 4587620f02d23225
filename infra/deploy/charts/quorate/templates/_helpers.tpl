{{/* The name of a Secret: the user's, or the chart's own. (list $ COMPONENT VALUES) */}}
{{- define "quorate.secretName" -}}
{{ (last .).existingSecret | default (include "quorate.name" (initial .)) }}
{{- end }}

{{/* The volumes of the Secrets that a pod needs. (list $ NAME...), with redis and s3 as names. */}}
{{- define "quorate.secretVolumes" -}}
{{- $root := first . -}}
{{- $keys := dict "redis" (list "password") "s3" (list "access-key" "password") -}}
{{- range rest . }}
- name: {{ . }}-secret
  secret:
    secretName: {{ include "quorate.secretName" (list $root . (get $root.Values .)) | quote }}
    items: {{/* With these, Kubernetes names a key that the user's Secret lacks. */}}
      {{- range get $keys . }}
      - {key: {{ . }}, path: {{ . }}}
      {{- end }}
{{- end }}
{{- end }}

{{- define "quorate.caVolume" -}}
{{- with .Values.caSecret }}
- name: ca
  secret: {secretName: {{ . | quote }}, items: [{key: ca.crt, path: ca.crt}]}
{{- end }}
{{- end }}

{{- define "quorate.caMount" -}}
{{- if .Values.caSecret }}
- {name: ca, mountPath: /secrets/ca, readOnly: true}
{{- end }}
{{- end }}

{{/* The port of the gateway's Service: the given one, or else that of `public`. */}}
{{- define "quorate.gatewayPort" -}}
{{ .Values.gateway.service.port | default (regexFind ":[0-9]+$" .Values.gateway.public | trimPrefix ":") | default 443 | int }}
{{- end }}

{{/* The gateway as sites see it. */}}
{{- define "quorate.public" -}}
{{- $inCluster := printf "%s.%s.svc:%s" (include "quorate.name" (list . "gateway")) .Release.Namespace (include "quorate.gatewayPort" .) -}}
{{ .Values.gateway.public | default $inCluster }}
{{- end }}

{{/* The size of the pool without KEDA. Beside sites, it has only the coordinator's part of a method to do. */}}
{{- define "quorate.workerCount" -}}
{{- $given := .Values.workers.replicas -}}
{{ kindIs "invalid" $given | ternary (.Values.gateway.enabled | ternary 1 2) $given | int }}
{{- end }}

{{- define "quorate.coordinatorPod" -}}
{{ include "quorate.name" (list . "coordinator") }}-0
{{- end }}

{{/* The variables of every container of Quorate, as a map. */}}
{{- define "quorate.commonEnv" -}}
USER: quorate {{/* libraries need a name and a home, also for a uid that the image does not know */}}
HOME: /tmp
QUORATE_LOG: {{ .Values.logLevel }}
QUORATE_COMMANDS: {{ include "quorate.commands" . | quote }}
{{- end }}

{{- define "quorate.brokerEnv" -}}
{{- $own := printf "redis://%s:6379" (include "quorate.name" (list . "redis")) -}}
QUORATE_BUS: {{ .Values.redis.url | default (print $own "/0") | quote }}
QUORATE_STATE: {{ .Values.redis.url | default (print $own "/1") | quote }}
QUORATE_REDIS_PASSWORD_FILE: /secrets/redis/password
{{- end }}

{{- define "quorate.blobs" -}}
{{ .Values.s3.url | default (printf "http://%s:9000/quorate" (include "quorate.name" (list . "s3"))) }}
{{- end }}

{{- define "quorate.storeEnv" -}}
QUORATE_BLOBS: {{ include "quorate.blobs" . | quote }}
QUORATE_S3_ACCESS_KEY_FILE: /secrets/s3/access-key
QUORATE_S3_SECRET_KEY_FILE: /secrets/s3/password
{{- with .Values.s3.region }}
QUORATE_S3_REGION: {{ . | quote }}
{{- end }}
{{- if .Values.caSecret }}
SSL_CERT_FILE: /secrets/ca/ca.crt
{{- end }}
{{- end }}

{{/* The variables of the service, which commands beside it need too. */}}
{{- define "quorate.loopEnv" -}}
{{ include "quorate.brokerEnv" . }}
{{ include "quorate.storeEnv" . }}
QUORATE_KEYS: /keys
{{- with .Values.keyHolder }}
QUORATE_KEY_HOLDER: {{ . | quote }}
{{- end }}
{{- if .Values.gateway.enabled }}
QUORATE_S3_PUBLIC: {{ printf "https://%s" (include "quorate.public" .) | quote }}
QUORATE_S3_POOL: {{ include "quorate.blobs" . | quote }}
{{- end }}
{{- end }}

{{/* The `env` of a container. (list $ OWN EXTRA), where OWN is a map as YAML text, and EXTRA a list as in `extraEnv`. */}}
{{- define "quorate.env" -}}
{{- $root := first . -}}
{{- $own := merge (index . 1 | fromYaml) (include "quorate.commonEnv" $root | fromYaml) -}}
{{ include "quorate.variables" (list $own (concat $root.Values.extraEnv (last .))) }}
{{- end }}

{{/*
A StatefulSet of one pod, up to the fields of that pod. (list $ COMPONENT VALUES)
A Deployment would start a second pod on the same folders while a deleted one stops.
*/}}
{{- define "quorate.singlePod" -}}
{{- $named := initial . -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "quorate.metadata" $named | nindent 2 }}
spec:
  replicas: 1
  serviceName: {{ include "quorate.name" $named }}
  {{- include "quorate.replacesUnreadyPod" (list (first .) (include "quorate.name" $named)) | nindent 2 }}
  selector:
    matchLabels:
      {{- include "quorate.selectorLabels" $named | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "quorate.labels" $named | nindent 8 }}
      {{- with (last .).podAnnotations }}
      annotations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      {{- include "quorate.pod" (list (first .) (last .)) | nindent 6 }}
{{- end }}

{{/*
The three probes of a container with one check, which is given as YAML text.
It may take ten minutes to start, because torch may load from a cold disk. It is restarted after five bad minutes,
and then gets no time to finish a task.
*/}}
{{- define "quorate.probes" -}}
{{- $check := fromYaml . -}}
startupProbe: {{ merge (dict "periodSeconds" 2 "timeoutSeconds" 5 "failureThreshold" 300) $check | toJson }}
readinessProbe: {{ merge (dict "periodSeconds" 10 "timeoutSeconds" 5 "failureThreshold" 3) $check | toJson }}
livenessProbe: {{ merge (dict "periodSeconds" 30 "timeoutSeconds" 10 "failureThreshold" 10 "terminationGracePeriodSeconds" 30) $check | toJson }}
{{- end }}

{{/* The affinity of a pod that must be on the node of a component. (list $ COMPONENT) */}}
{{- define "quorate.onNodeOf" -}}
podAffinity:
  requiredDuringSchedulingIgnoredDuringExecution:
    - topologyKey: kubernetes.io/hostname
      labelSelector:
        matchLabels:
          {{- include "quorate.selectorLabels" . | nindent 10 }}
{{- end }}

{{/*
An init container that waits for the chart's Valkey. Workers and the relay exit if Redis is missing at their start, and
Kubernetes would wait ever longer before it starts them again. (list $ IMAGE)
*/}}
{{- define "quorate.awaitValkey" -}}
{{- $root := first . -}}
- name: await-valkey
  {{- include "quorate.container" (last .) | nindent 2 }}
  command:
    - bash
    - -c
    - |
      until timeout 2 bash -c ': </dev/tcp/{{ include "quorate.name" (list $root "redis") }}/6379'; do sleep 1; done
  resources: {{ toJson $root.Values.gateway.resources }}
{{- end }}

{{/* The services of _services.yaml, which Compose extends. It takes the root context. */}}
{{- define "quorate.composeServices" -}}
{{ (include (print .Template.BasePath "/shared/_services.yaml") . | fromYaml).services | toYaml }}
{{- end }}

{{/* The `exec` of a probe, with the health check of one of these services. (list $ SERVICE) */}}
{{- define "quorate.healthCheck" -}}
{{- $service := get (include "quorate.composeServices" (first .) | fromYaml) (last .) -}}
exec:
  command: [sh, -c, {{ last $service.healthcheck.test | toJson }}]
{{- end }}
