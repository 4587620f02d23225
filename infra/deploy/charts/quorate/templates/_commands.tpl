{{/* The commands that the notes and Quorate's messages tell a user to type. */}}

{{- define "quorate.kubectl" -}}
kubectl -n {{ .Release.Namespace }}
{{- end }}

{{- define "quorate.inService" -}}
{{ include "quorate.kubectl" . }} exec {{ include "quorate.coordinatorPod" . }} --
{{- end }}

{{- define "quorate.inWorker" -}}
{{ include "quorate.kubectl" . }} exec deploy/{{ include "quorate.name" (list . "worker") }} --
{{- end }}

{{/* It reads an experiment from its standard input. */}}
{{- define "quorate.submit" -}}
{{ include "quorate.kubectl" . }} exec -i {{ include "quorate.coordinatorPod" . }} -- quorate submit /dev/stdin
{{- end }}

{{/* (list $ KEY=VALUE...) A subchart must not take the place of its parent, and has its values under its name. */}}
{{- define "quorate.upgrade" -}}
{{- $root := first . -}}
{{- $chart := $root.Chart.IsRoot | ternary "infra/deploy/charts/quorate" "YOUR_CHART" -}}
{{- $under := $root.Chart.IsRoot | ternary "" (print $root.Chart.Name ".") -}}
helm -n {{ $root.Release.Namespace }} upgrade {{ $root.Release.Name }} {{ $chart }} --reuse-values --set {{ $under }}{{ rest . | join (print "," $under) }}
{{- end }}

{{/* The next step towards training on the user's own images. */}}
{{- define "quorate.init" -}}
{{- if .Values.gateway.enabled -}}
{{ include "quorate.inService" . }} quorate init
{{- else if .Values.workers.images.existingClaim -}}
{{ include "quorate.inWorker" . }} quorate init /data --to /tmp/data.yaml
{{- else -}}
{{ include "quorate.upgrade" (list . "workers.images.existingClaim=YOUR_CLAIM") }}
{{- end -}}
{{- end }}

{{/* QUORATE_COMMANDS (infra/terminal/host_commands.py). The first rule that fits applies. */}}
{{- define "quorate.commands" -}}
{{- $kubectl := include "quorate.kubectl" . -}}
{{- $pod := include "quorate.coordinatorPod" . -}}
init YOUR_FOLDER: {{ include "quorate.init" . }}
up --public *, up --public: {{ include "quorate.upgrade" (list . "gateway.enabled=true" "gateway.service.type=LoadBalancer" "gateway.public=HOST:PORT") }}
up --workers 1: {{ include "quorate.upgrade" (list . "workers.replicas=1") }}
join, approve, ledger, weights, key-holder, worker, check site.yaml: quorate {}
up, service, relay: {{ $kubectl }} rollout restart statefulset/{{ include "quorate.name" (list . "coordinator") }}
run --resume: {{ include "quorate.inService" . }} quorate submit --resume
serve: {{ $kubectl }} port-forward {{ $pod }} 8000 >/dev/null & {{ $kubectl }} exec -it {{ $pod }} -- quorate {}
{{- if .Values.gateway.enabled }}
check FILE, check --gpu: quorate {}
{{- else }}
check FILE, check --gpu, cache: {{ include "quorate.inWorker" . }} quorate {}
{{- end }}
*: {{ include "quorate.inService" . }} quorate {}
{{- end }}

{{/* The same in a worker, where `init` has written a file that only this pod has. Kubernetes fills in its name. */}}
{{- define "quorate.workerCommands" -}}
{{- $here := printf "%s exec $(POD_NAME) --" (include "quorate.kubectl" .) -}}
run /tmp/data.yaml: {{ $here }} cat /tmp/data.yaml | {{ include "quorate.submit" . }}
check, init /data, data, cache: {{ $here }} quorate {}
{{ include "quorate.commands" . }}
{{- end }}
