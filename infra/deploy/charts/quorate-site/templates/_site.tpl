{{- define "site.invitationSecret" -}}
{{ .Values.invitationSecret | default (include "quorate.name" (list . "invitation")) }}
{{- end }}

{{/* The policy as JSON. `--set` passes a fraction as text, whose range the schema cannot check. */}}
{{- define "site.policy" -}}
{{- $policy := deepCopy (.Values.policy | default dict) -}}
{{- range $key, $value := pick $policy "epsilon" "delta" -}}
  {{- if kindIs "string" $value -}}
    {{- $number := float64 $value -}}
    {{- if le $number 0.0 -}}
      {{- fail (printf "policy.%s must be a number above 0, not %s" $key $value) -}}
    {{- else if and (eq $key "delta") (gt $number 0.1) -}}
      {{- fail (printf "policy.delta must be at most 0.1, not %s" $value) -}}
    {{- end -}}
    {{- $_ := set $policy $key $number -}}
  {{- end -}}
{{- end -}}
{{ toJson $policy }}
{{- end }}

{{/* The `Pod` of quorate/cli/compose/site_pod.py. */}}
{{- define "site.values" -}}
{{- $pod := dict "role" .Values.role "invitation" "/invitation" "secret" (include "site.invitationSecret" .) -}}
{{- if eq .Values.role "site" -}}
  {{- $_ := set $pod "site" (set (deepCopy .Values.siteYaml) "policy" (include "site.policy" . | fromJson)) -}}
  {{- if .Values.enrolmentSecret -}}
    {{- $_ = set $pod "enrolment" "/enrolment" -}}
  {{- end -}}
  {{- if not .Values.siteYaml.data -}}
    {{- $images := .Values.images -}}
    {{- $path := printf "/images/%s" $images.path | clean -}}
    {{- $source := printf "%s/%s" $images.existingClaim $images.subPath | clean -}}
    {{- $_ = set $pod "reading" (dict "images" $path "source" $source "options" $images.options) -}}
  {{- end -}}
{{- end -}}
{{ toPrettyJson $pod }}
{{- end }}

{{/* What runs a command in the pod. (list $ OPTIONS) */}}
{{- define "site.exec" -}}
{{- $root := first . -}}
kubectl exec {{ with last . }}{{ . }} {{ end }}-n {{ $root.Release.Namespace }} {{ include "quorate.fullname" $root }}-0 --
{{- end }}

{{/* The pod's variables, as a map. */}}
{{- define "site.env" -}}
USER: quorate {{/* torch needs a name for the user */}}
HOME: /tmp
QUORATE_CACHE: /site/cache
HF_HOME: /site/cache/huggingface
TORCH_HOME: /site/cache/torch
QUORATE_HEARTBEAT: /tmp/heartbeat
QUORATE_LOG: {{ .Values.logLevel }}
{{ include "quorate.deviceEnv" .Values }}
{{- /* The other commands in a site's messages are the coordinator's. */}}
QUORATE_COMMANDS: |
  approve, delete: {{ include "site.exec" (list . "-it") }} quorate {}
  cache, check, encode, init, ledger, runs, run own.yaml, key-holder enrol: {{ include "site.exec" (list . "") }} quorate {}
  adapt, evaluate, export, predict, review, search: {{ include "site.exec" (list . "") }} quorate {}
{{- if .Values.weights.existingClaim }}
QUORATE_WEIGHTS: /weights
HF_HUB_OFFLINE: "1"
{{- end }}
{{- end }}

{{/* Refuses what the schema cannot explain. */}}
{{- define "site.check" -}}
{{- $values := .Values -}}
{{- include "quorate.checkEnabled" . -}}
{{- if eq $values.role "key-holder" -}}
  {{- $ofSites := dict "images" $values.images.existingClaim "policy" $values.policy "siteYaml" $values.siteYaml -}}
  {{- $ofSites = merge $ofSites (pick $values "enrolmentSecret" "gpus") (dict "weights" $values.weights.existingClaim) -}}
  {{- range $name, $value := $ofSites -}}
    {{- if $value -}}
      {{- fail (printf "a key holder has no `%s`; leave it out" $name) -}}
    {{- end -}}
  {{- end -}}
{{- else if not $values.images.existingClaim -}}
  {{- fail "a site needs its images: set images.existingClaim, or role=key-holder. At an upgrade, give all your values again" -}}
{{- else if has (include "quorate.claimName" (list . "state" $values.persistence)) (list (quote $values.images.existingClaim) (quote $values.weights.existingClaim)) -}}
  {{- fail "the site writes to the claim of `persistence`, so `images` and `weights` need another" -}}
{{- else if and $values.siteYaml.data (or $values.images.path $values.images.options) -}}
  {{- fail "siteYaml.data replaces images.path and images.options; leave out one or the other" -}}
{{- else -}}
  {{- include "site.checkDemands" . -}}
{{- end -}}
{{- end }}

{{/* `helm upgrade --set` forgets all earlier values, and a key that is left out gets a default that may demand less. */}}
{{- define "site.checkDemands" -}}
{{- with lookup "v1" "ConfigMap" .Release.Namespace (include "quorate.name" (list . "values")) -}}
  {{- $earlier := index .data "values.json" | fromJson -}}
  {{- $gone := list -}}
  {{- range $key, $value := dig "site" "policy" dict $earlier -}}
    {{- if and (not (kindIs "invalid" $value)) (kindIs "invalid" (index $.Values.policy $key)) -}}
      {{- $gone = append $gone $key -}}
    {{- end -}}
  {{- end -}}
  {{- if and $earlier.enrolment (not $.Values.enrolmentSecret) -}}
    {{- $gone = append $gone "enrolmentSecret" -}}
  {{- end -}}
  {{- range $gone -}}
    {{- if not (has . $.Values.giveUp) -}}
      {{- $names := join "," $gone -}}
      {{- fail (printf "the site would lose %s. Give all your values again, or confirm with --set 'giveUp={%s}'" $names $names) -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- end }}
