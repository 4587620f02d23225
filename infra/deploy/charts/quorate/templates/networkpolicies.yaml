{{- if .Values.networkPolicy.enabled }}
{{- $values := .Values.networkPolicy }}
{{- $peers := dict }}
{{- range list "coordinator" "worker" "test" }}
{{- $labels := include "quorate.selectorLabels" (list $ .) | fromYaml }}
{{- $_ := set $peers . (dict "podSelector" (dict "matchLabels" $labels)) }}
{{- end }}
{{- /* The pods that use Redis and the store. With the gateway, `helm test` asks only that. */}}
{{- $own := list $peers.coordinator $peers.worker }}
{{- if not .Values.gateway.enabled }}
{{- $own = append $own $peers.test }}
{{- end }}

{{- /* The rules of each component: its ports, and who may reach them. */}}
{{- $rules := dict "coordinator" list "worker" list }}
{{- with $values.monitoringFrom }}
{{- $_ := set $rules "coordinator" (list (dict "from" . "ports" (list (dict "port" 5555) (dict "port" 9464)))) }}
{{- end }}
{{- if .Values.gateway.enabled }}
{{- $sites := dict "ports" (list (dict "port" 8443)) }}
{{- with $values.gatewayFrom }}
{{- $_ := set $sites "from" (append . $peers.test) }}
{{- end }}
{{- $_ := set $rules "coordinator" (append $rules.coordinator $sites) }}
{{- end }}
{{- if not .Values.redis.url }}
{{- $readers := $own }}
{{- if .Values.workers.keda.enabled }}
{{- $keda := dict "matchLabels" (dict "kubernetes.io/metadata.name" $values.kedaNamespace) }}
{{- $readers = append $readers (dict "namespaceSelector" $keda) }}
{{- end }}
{{- $_ := set $rules "redis" (list (dict "from" $readers "ports" (list (dict "port" 6379)))) }}
{{- end }}
{{- if not .Values.s3.url }}
{{- $_ := set $rules "s3" (list (dict "from" $own "ports" (list (dict "port" 9000)))) }}
{{- end }}

{{- range $component, $ingress := $rules }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "quorate.metadata" (list $ $component) | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      {{- include "quorate.selectorLabels" (list $ $component) | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    {{- toYaml $ingress | nindent 4 }}
{{- end }}
{{- end }}
