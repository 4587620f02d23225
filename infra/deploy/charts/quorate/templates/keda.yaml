{{- if .Values.workers.keda.enabled }}
{{- $values := .Values.workers.keda }}
{{- $named := list . "worker" }}
{{- /* KEDA runs in a namespace of its own, so it needs the whole name of Valkey. */}}
{{- $own := printf "redis://%s.%s.svc:6379/0" (include "quorate.name" (list . "redis")) .Release.Namespace }}
{{- $redis := urlParse (.Values.redis.url | default $own) }}
apiVersion: keda.sh/v1alpha1
kind: ScaledObject
metadata:
  {{- include "quorate.metadata" $named | nindent 2 }}
spec:
  scaleTargetRef:
    name: {{ include "quorate.name" $named }}
  minReplicaCount: {{ int $values.minReplicas }}
  maxReplicaCount: {{ int $values.maxReplicas }}
  pollingInterval: 10
  cooldownPeriod: {{ int $values.cooldownSeconds }}
  advanced:
    # The formula gives the number of workers. Each runs one task at a time, so every running task keeps one.
    scalingModifiers:
      formula: running + waiting / {{ int $values.tasksPerWorker }}
      target: "1"
      metricType: AverageValue
    horizontalPodAutoscalerConfig:
      behavior:
        scaleDown: {stabilizationWindowSeconds: {{ int $values.cooldownSeconds }}}
  triggers:
    {{- range $name, $key := dict "waiting" "quorate:bus:quorate.pool" "running" "quorate:bus:unacked" }}
    - name: {{ $name }}
      type: redis # it counts the entries of a hash too
      metadata:
        address: {{ regexMatch ":[0-9]+$" $redis.host | ternary $redis.host (print $redis.host ":6379") | quote }}
        databaseIndex: {{ trimAll "/" $redis.path | default "0" | quote }}
        enableTLS: {{ eq $redis.scheme "rediss" | quote }}
        {{- with $redis.userinfo }}
        username: {{ . | quote }}
        {{- end }}
        listName: {{ $key }}
        listLength: "1" # the formula's target replaces it
      authenticationRef:
        name: {{ include "quorate.name" $named }}
    {{- end }}
---
apiVersion: keda.sh/v1alpha1
kind: TriggerAuthentication
metadata:
  {{- include "quorate.metadata" $named | nindent 2 }}
spec:
  secretTargetRef:
    - {parameter: password, name: {{ include "quorate.secretName" (list . "redis" .Values.redis) | quote }}, key: password}
    {{- if and .Values.caSecret (eq $redis.scheme "rediss") }}
    - {parameter: ca, name: {{ .Values.caSecret | quote }}, key: ca.crt}
    {{- end }}
{{- end }}
