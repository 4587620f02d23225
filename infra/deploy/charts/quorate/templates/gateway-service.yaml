{{- if .Values.gateway.enabled }}
{{- $values := .Values.gateway.service }}
apiVersion: v1
kind: Service
metadata:
  {{- include "quorate.metadata" (list . "gateway") | nindent 2 }}
  {{- with $values.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ $values.type }}
  selector:
    {{- include "quorate.selectorLabels" (list . "coordinator") | nindent 4 }}
  # Otherwise a restart of Flower, which is in the same pod, would shut the sites out.
  publishNotReadyAddresses: true
  {{- if ne $values.type "ClusterIP" }}
  externalTrafficPolicy: {{ $values.externalTrafficPolicy }}
  {{- end }}
  {{- with $values.loadBalancerSourceRanges }}
  loadBalancerSourceRanges: {{ toJson . }}
  {{- end }}
  ports:
    - name: tcp-gateway # not https, because it carries Redis too
      port: {{ include "quorate.gatewayPort" . }}
      targetPort: gateway
      {{- with $values.nodePort }}
      nodePort: {{ int . }}
      {{- end }}
{{- end }}
