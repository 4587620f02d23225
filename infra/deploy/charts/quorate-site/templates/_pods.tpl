{{/*
What both charts share. Each has a copy of this file, because some clones have no symbolic links. Change both.
A template that takes a list has the root context first.
*/}}

{{/*
The start of every name. It has at most 40 characters, because a StatefulSet's name may have 52. A name that is too long,
or that no Service could have, is mended and gets a hash, so that two releases or aliases never share a name.
*/}}
{{- define "quorate.fullname" -}}
{{- $whole := contains .Chart.Name .Release.Name | ternary .Release.Name (printf "%s-%s" .Release.Name .Chart.Name) -}}
{{- $whole = .Values.fullnameOverride | default $whole -}}
{{- if regexMatch "^[a-z][a-z0-9-]{0,39}$" $whole -}}
{{- $whole -}}
{{- else -}}
{{- $plain := regexReplaceAll "^([0-9])" (regexReplaceAll "[._]" (lower $whole) "-") "q${1}" -}}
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

With SELinux, a pod without a level gets a random one, and locks the other pods out of a claim that they share. So each
namespace has one level. OpenShift gives it one by itself, and refuses any other.
*/}}
{{- define "quorate.pod" -}}
{{- $values := (first .).Values -}}
{{- $security := dict "runAsNonRoot" true "fsGroupChangePolicy" "OnRootMismatch" -}}
{{- $_ := set $security "seccompProfile" (dict "type" "RuntimeDefault") -}}
{{- $security = merge $security (deepCopy $values.podSecurityContext) -}}
{{- if and $security.runAsUser (not ((first .).Capabilities.APIVersions.Has "security.openshift.io/v1")) -}}
{{- $hash := (first .).Release.Namespace | sha256sum | trunc 5 | print "0x" | int -}}
{{- $level := printf "s0:c%d,c%d" (mod $hash 512) (mod (div $hash 512) 512 | add 512) -}}
{{- $security = merge $security (dict "seLinuxOptions" (dict "level" $level)) -}}
{{- end -}}
automountServiceAccountToken: false
enableServiceLinks: false
securityContext:
  {{- toYaml $security | nindent 2 }}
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
The fields with which an upgrade of a StatefulSet also replaces a pod that is not ready. (list $ NAME)

Kubernetes 1.35.0 to 1.35.3 count that pod against maxUnavailable, and so do earlier ones with the feature gate
MaxUnavailableStatefulSet. Other clusters drop this field, which Argo CD would show as a difference for ever.
*/}}
{{- define "quorate.replacesUnreadyPod" -}}
{{- $root := first . -}}
{{- $installed := lookup "apps/v1" "StatefulSet" $root.Release.Namespace (last .) -}}
{{- $hasGate := dig "spec" "updateStrategy" "rollingUpdate" "maxUnavailable" 0 $installed -}}
podManagementPolicy: Parallel
{{- if or $hasGate (semverCompare ">=1.35.0-0 <1.35.4-0" $root.Capabilities.KubeVersion.Version) }}
updateStrategy: {type: RollingUpdate, rollingUpdate: {maxUnavailable: 2}}
{{- end }}
{{- end }}

{{/* The resources of a worker or a site. It takes values with `resources` and `gpus`. */}}
{{- define "quorate.resourcesWithGpus" -}}
{{- $gpus := .gpus | empty | ternary dict (dict "limits" (dict "nvidia.com/gpu" (int .gpus))) -}}
{{ merge $gpus .resources | toJson }}
{{- end }}

{{/* The variable with which it stops if it has a GPU and cannot use it, for the same values. */}}
{{- define "quorate.deviceEnv" -}}
{{- if dig "limits" "nvidia.com/gpu" 0 (include "quorate.resourcesWithGpus" . | fromJson) | int -}}
QUORATE_DEVICE: cuda
{{- end -}}
{{- end }}

{{/* Its seconds to finish a task, for the same values. A task may take ten times `rounds.deadline_s`. */}}
{{- define "quorate.gracePeriod" -}}
{{ .terminationGracePeriodSeconds | default 630 | int }}
{{- end }}

{{/* Refuses `enabled: false`, because Helm renders no chart that a condition has switched off. */}}
{{- define "quorate.checkEnabled" -}}
{{- if eq (toString .Values.enabled) "false" -}}
{{- fail (printf "`enabled: false` works only in a parent chart whose dependency has `condition: %s.enabled`" .Chart.Name) -}}
{{- end -}}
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
