{{/*
What both charts share. The chart quorate-site links to this folder.
A template that takes a list has the root context first.
*/}}

{{/*
The start of every name. It has at most 40 characters, because a StatefulSet's name may have 52. A release name that is
too long, or that no Service could have, is shortened and gets a hash, so that two releases never share a name.
*/}}
{{- define "quorate.fullname" -}}
{{- $whole := contains .Chart.Name .Release.Name | ternary .Release.Name (printf "%s-%s" .Release.Name .Chart.Name) -}}
{{- $whole = .Values.fullnameOverride | default $whole -}}
{{- if regexMatch "^[a-z][a-z0-9-]{0,39}$" $whole -}}
{{- $whole -}}
{{- else -}}
{{- $plain := regexReplaceAll "^([0-9])" ($whole | replace "." "-") "q${1}" -}}
{{- printf "%s-%s" ($plain | trunc 33 | trimAll "-") ($whole | sha256sum | trunc 6) -}}
{{- end -}}
{{- end }}

{{/* (list $ COMPONENT) */}}
{{- define "quorate.name" -}}
{{ include "quorate.fullname" (first .) }}-{{ last . }}
{{- end }}

{{/* (list $ COMPONENT) */}}
{{- define "quorate.selectorLabels" -}}
app.kubernetes.io/name: {{ (first .).Chart.Name }}
app.kubernetes.io/instance: {{ (first .).Release.Name | quote }}
app.kubernetes.io/component: {{ last . }}
{{- end }}

{{/* (list $ COMPONENT) */}}
{{- define "quorate.labels" -}}
{{- $root := first . -}}
{{- $labels := include "quorate.selectorLabels" . | fromYaml -}}
{{- $_ := set $labels "app.kubernetes.io/part-of" "quorate" -}}
{{- $_ = set $labels "app.kubernetes.io/version" $root.Chart.AppVersion -}}
{{- $_ = set $labels "app.kubernetes.io/managed-by" $root.Release.Service -}}
{{- $_ = set $labels "helm.sh/chart" (printf "%s-%s" $root.Chart.Name $root.Chart.Version | replace "+" "_") -}}
{{- merge $labels ($root.Values.commonLabels | default dict) | toYaml -}}
{{- end }}

{{/* The name, namespace and labels of an object. (list $ COMPONENT) */}}
{{- define "quorate.metadata" -}}
name: {{ include "quorate.name" . }}
namespace: {{ (first .).Release.Namespace | quote }}
labels:
  {{- include "quorate.labels" . | nindent 2 }}
{{- end }}

{{/* The fields that every container has. It takes the values of an image: repository, tag and pullPolicy. */}}
{{- define "quorate.container" -}}
{{- if regexMatch "[:@][^/]*$" .repository -}}
{{- fail (printf "the repository %s ends with a tag: put that into the value `tag` beside it" .repository) -}}
{{- end -}}
image: "{{ .repository }}:{{ .tag }}"
imagePullPolicy: {{ .pullPolicy | default "IfNotPresent" }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}

{{/*
The `env` of a container. (list OWN EXTRA), where OWN is a map, and EXTRA a list as in `extraEnv`.
A later variable replaces an earlier one, because server-side apply refuses a name that comes twice.
*/}}
{{- define "quorate.variables" -}}
{{- $variables := list -}}
{{- range $name, $value := first . -}}
{{- $variables = append $variables (dict "name" $name "value" $value) -}}
{{- end -}}
{{- $kept := list -}}
{{- $names := list -}}
{{- range concat $variables (last .) | reverse -}}
{{- if not (has .name $names) -}}
{{- $kept = prepend $kept . -}}
{{- $names = append $names .name -}}
{{- end -}}
{{- end -}}
{{ toYaml $kept }}
{{- end }}

{{/*
The fields that every pod has. (list $ VALUES), where VALUES may have nodeSelector, tolerations, affinity,
topologySpreadConstraints, priorityClassName and runtimeClassName.

Service links would set variables such as QUORATE_PORT. OnRootMismatch keeps Kubernetes from opening every private key
to the group at each start.
*/}}
{{- define "quorate.pod" -}}
{{- $values := (first .).Values -}}
{{- $security := dict "runAsNonRoot" true "fsGroupChangePolicy" "OnRootMismatch" -}}
{{- $_ := set $security "seccompProfile" (dict "type" "RuntimeDefault") -}}
automountServiceAccountToken: false
enableServiceLinks: false
securityContext:
  {{- merge $security $values.podSecurityContext | toYaml | nindent 2 }}
{{- with $values.imagePullSecrets }}
imagePullSecrets:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- range $key := list "nodeSelector" "tolerations" "affinity" "topologySpreadConstraints" "priorityClassName" "runtimeClassName" }}
{{- with get (last $) $key }}
{{ dict $key . | toYaml }}
{{- end }}
{{- end }}
{{- end }}

{{/*
A claim that outlives the release, unless the user has one.
(list $ COMPONENT VALUES), where VALUES has existingClaim, storageClass and size.
*/}}
{{- define "quorate.claim" -}}
{{- if not (last .).existingClaim -}}
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  {{- include "quorate.metadata" (initial .) | nindent 2 }}
  annotations:
    {{- include "quorate.kept" . | nindent 4 }}
spec:
  accessModes: [ReadWriteOnce]
  {{- with (last .).storageClass }}
  storageClassName: {{ . | quote }}
  {{- end }}
  resources:
    requests: {storage: {{ (last .).size | quote }}}
{{- end -}}
{{- end }}

{{/* The name of that claim, for the same list. */}}
{{- define "quorate.claimName" -}}
{{ (last .).existingClaim | default (include "quorate.name" (initial .)) | quote }}
{{- end }}

{{/* The annotations with which Helm and Argo CD never delete an object. */}}
{{- define "quorate.kept" -}}
helm.sh/resource-policy: keep
argocd.argoproj.io/sync-options: Delete=false,Prune=false
{{- end }}

{{/* The services of _services.yaml, which Compose extends. It takes the root context. */}}
{{- define "quorate.composeServices" -}}
{{ (include (print .Template.BasePath "/shared/_services.yaml") . | fromYaml).services | toYaml }}
{{- end }}

{{/* The `exec` of a probe, with the health check of one of these services. (list $ SERVICE) */}}
{{- define "quorate.healthCheck" -}}
{{- $service := get (include "quorate.composeServices" (first .) | fromYaml) (last .) -}}
exec:
  command: [sh, -c, {{ last $service.healthcheck.test | toJson }}]
{{- end }}
