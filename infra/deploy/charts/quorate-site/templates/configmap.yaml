{{- include "site.check" . -}}
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "quorate.metadata" (list . "values") | nindent 2 }}
data:
  values.json: |
    {{- include "site.values" . | nindent 4 }}
