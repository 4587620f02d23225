{{- /*
A Secret is made once, and then taken from the cluster, also after `helm uninstall`. Tools that render without the
cluster, such as Argo CD, make new values each time. The Secrets are immutable, so Kubernetes refuses those.
*/ -}}

{{- /* The private and the public half of a new Ed25519 key, in hex. Helm shows a public key only in a certificate. */ -}}
{{- define "quorate.newKeyPair" -}}
{{- $private := genPrivateKey "ed25519" -}}
{{- $certificate := (genCAWithKey "quorate" 1 $private).Cert -}}
private: {{ regexReplaceAll "-----[A-Z ]+-----|\\s" $private "" | b64dec | printf "%x" | trunc -64 | quote }}
public: {{ regexReplaceAll "-----[A-Z ]+-----|\\s" $certificate "" | b64dec | printf "%x" | regexFind "2b6570032100[0-9a-f]{64}" | trunc -64 | quote }}
{{- end }}

{{- /* The two files that `quorate keys init` writes. Workers get only `key`, with which they cannot sign tasks. */ -}}
{{- define "quorate.newKeys" -}}
{{- $task := include "quorate.newKeyPair" . | fromYaml -}}
{{- $answer := include "quorate.newKeyPair" . | fromYaml -}}
{{- $pool := dict "task_key" $task.private "answer_key" $answer.public "password_sha256" (randBytes 32 | sha256sum) -}}
{{- $members := dict "_pool" (dict "generations" (list $pool)) -}}
{{- $streams := list (dict "secret" (randBytes 32 | sha256sum)) -}}
keyring.json: {{ dict "format" 1 "members" $members "stream_keys" $streams | toJson | quote }}
key: {{ printf "_pool:%s:%s\n" $answer.private $task.public | quote }}
{{- end }}

{{- $new := dict -}}
{{- $_ := set $new "redis" (dict "password" (randAlphaNum 48)) -}}
{{- $_ = set $new "s3" (dict "access-key" (randAlphaNum 20) "password" (randAlphaNum 40)) -}}
{{- $_ = set $new "flower" (dict "password" (randAlphaNum 24)) -}}
{{- $_ = set $new "coordinator" (include "quorate.newKeys" . | fromYaml) -}}
{{- range $component, $data := $new }}
{{- if not (get $.Values $component).existingSecret }}
{{- $kept := (lookup "v1" "Secret" $.Release.Namespace (include "quorate.name" (list $ $component))).data | default dict }}
---
apiVersion: v1
kind: Secret
metadata:
  {{- include "quorate.metadata" (list $ $component) | nindent 2 }}
  annotations:
    {{- include "quorate.kept" . | nindent 4 }}
immutable: true
data:
  {{- range $key, $value := $data }}
  {{ $key }}: {{ get $kept $key | default (b64enc $value) | quote }}
  {{- end }}
{{- end }}
{{- end }}
