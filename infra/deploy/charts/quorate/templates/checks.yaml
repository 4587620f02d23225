{{- /* Refuses values that are wrong only together. values.schema.json checks each by itself. */ -}}
{{- include "quorate.checkEnabled" . }}
{{- with .Values }}
{{- if and .redis.url (not .redis.existingSecret) }}
{{- fail "redis.url needs redis.existingSecret: a Secret with your server's password in the key `password`" }}
{{- end }}
{{- if and .s3.url (not .s3.existingSecret) }}
{{- fail "s3.url needs s3.existingSecret: a Secret with the keys `access-key` and `password` of your store" }}
{{- end }}
{{- if regexMatch "//[^/]*:[^/]*@" .redis.url }}
{{- fail "redis.url must hold no password: put that into redis.existingSecret" }}
{{- end }}
{{- if .gateway.enabled }}
{{- if hasPrefix "rediss" .redis.url }}
{{- fail "the gateway cannot forward to a Redis with TLS: give redis.url as redis://, or use the chart's Valkey" }}
{{- end }}
{{- if hasPrefix "https" .s3.url }}
{{- fail "the gateway cannot forward to a store with TLS: give s3.url as http://, or use the chart's store" }}
{{- end }}
{{- if and (ne .gateway.service.type "ClusterIP") (not .gateway.public) }}
{{- fail "sites outside the cluster need gateway.public: the HOST[:PORT] at which they reach the gateway" }}
{{- end }}
{{- if and (eq .gateway.service.type "NodePort") (not .gateway.service.nodePort) }}
{{- fail "Kubernetes would choose a port that the invitations do not name: set gateway.service.nodePort to the one that gateway.public leads to" }}
{{- end }}
{{- if and .gateway.service.nodePort (eq .gateway.service.type "ClusterIP") }}
{{- fail "gateway.service.nodePort needs gateway.service.type NodePort or LoadBalancer" }}
{{- end }}
{{- else if or .gateway.public .gateway.tlsSecret }}
{{- fail "gateway.public and gateway.tlsSecret need gateway.enabled=true" }}
{{- else if hasPrefix "site:" .keyHolder }}
{{- fail "an invited key holder joins through the gateway: set gateway.enabled=true, or give keyHolder an http:// address" }}
{{- end }}
{{- if has .workers.cache.existingClaim (compact (list .workers.images.existingClaim .workers.weights.existingClaim)) }}
{{- fail "workers.cache needs a claim of its own, because the claims of images and weights stay read-only" }}
{{- end }}
{{- if .workers.keda.enabled }}
{{- if gt (int .workers.keda.minReplicas) (int .workers.keda.maxReplicas) }}
{{- fail "workers.keda.minReplicas must not exceed workers.keda.maxReplicas" }}
{{- end }}
{{- if contains "sentinel" .redis.url }}
{{- fail "workers.keda cannot follow Sentinel: give redis.url an address that always leads to the primary" }}
{{- end }}
{{- end }}
{{- end }}
