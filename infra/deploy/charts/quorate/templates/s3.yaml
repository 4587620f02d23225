{{- if not .Values.s3.url }}
{{- $values := .Values.s3 }}
{{- include "quorate.singlePod" (list . "s3" $values) }}
      shareProcessNamespace: true # as `init: true` in Compose
      containers:
        - name: s3
          {{- include "quorate.container" $values.image | nindent 10 }}
          args: [server, /data, --console-address, ":9001"]
          env:
            - {name: HOME, value: /tmp}
            - {name: MINIO_ROOT_USER_FILE, value: /secrets/s3/access-key}
            - {name: MINIO_ROOT_PASSWORD_FILE, value: /secrets/s3/password}
          ports: [{name: s3, containerPort: 9000}]
          {{- include "quorate.probes" "tcpSocket: {port: s3}" | nindent 10 }}
          resources: {{ toJson $values.resources }}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: s3-secret, mountPath: /secrets/s3, readOnly: true}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - name: data
          persistentVolumeClaim: {claimName: {{ include "quorate.claimName" (list . "s3" $values.persistence) }}}
        - {name: tmp, emptyDir: {}}
        {{- include "quorate.secretVolumes" (list . "s3") | trim | nindent 8 }}
---
apiVersion: v1
kind: Service
metadata:
  {{- include "quorate.metadata" (list . "s3") | nindent 2 }}
spec:
  selector:
    {{- include "quorate.selectorLabels" (list . "s3") | nindent 4 }}
  ports: [{name: s3, port: 9000, targetPort: s3}]
---
{{ include "quorate.claim" (list . "s3" $values.persistence) }}
{{- end }}
