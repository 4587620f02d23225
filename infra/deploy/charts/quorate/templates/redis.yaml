{{- if not .Values.redis.url }}
{{- $values := .Values.redis }}
{{- include "quorate.singlePod" (list . "redis" $values) }}
      shareProcessNamespace: true # as `init: true` in Compose
      containers:
        - name: redis
          {{- include "quorate.container" $values.image | nindent 10 }}
          command: {{ (include "quorate.composeServices" . | fromYaml).redis.command | toJson }}
          env: [{name: QUORATE_LOG, value: {{ .Values.logLevel }}}]
          ports: [{name: redis, containerPort: 6379}]
          {{- include "quorate.probes" (include "quorate.healthCheck" (list . "redis")) | nindent 10 }}
          resources: {{ toJson $values.resources }}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: redis-secret, mountPath: /secrets/redis, readOnly: true}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - name: data
          persistentVolumeClaim: {claimName: {{ include "quorate.claimName" (list . "redis" $values.persistence) }}}
        - {name: tmp, emptyDir: {}}
        {{- include "quorate.secretVolumes" (list . "redis") | trim | nindent 8 }}
---
apiVersion: v1
kind: Service
metadata:
  {{- include "quorate.metadata" (list . "redis") | nindent 2 }}
spec:
  selector:
    {{- include "quorate.selectorLabels" (list . "redis") | nindent 4 }}
  ports: [{name: redis, port: 6379, targetPort: redis}]
---
{{ include "quorate.claim" (list . "redis" $values.persistence) }}
{{- end }}
