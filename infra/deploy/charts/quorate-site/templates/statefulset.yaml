{{- $component := list . .Values.role -}}
{{- $isSite := eq .Values.role "site" -}}
{{- $heartbeat := "find /tmp/heartbeat -newermt '-30 seconds' | grep -q ." -}}
{{- /* A pod that names one claim in two volumes may never start. */ -}}
{{- $weightsVolume := eq .Values.weights.existingClaim .Values.images.existingClaim | ternary "images" "weights" -}}
# A StatefulSet starts its next pod only after the last one has ended. After a forced deletion, a lock does the same.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "quorate.fullname" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "quorate.labels" $component | nindent 4 }}
spec:
  replicas: 1
  serviceName: {{ include "quorate.fullname" . }} # there is no such Service, but Kubernetes before 1.33 wants a name
  {{- include "quorate.replacesUnreadyPod" (list . (include "quorate.fullname" .)) | nindent 2 }}
  selector:
    matchLabels:
      {{- include "quorate.selectorLabels" $component | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "quorate.labels" $component | nindent 8 }}
      annotations:
        {{- $checksum := dict "checksum/values" (include "site.values" . | sha256sum) }}
        {{- merge $checksum .Values.podAnnotations | toYaml | nindent 8 }}
    spec:
      {{- include "quorate.pod" (list . .Values) | nindent 6 }}
      shareProcessNamespace: true # the pod's own first process then reaps orphans
      terminationGracePeriodSeconds: {{ include "quorate.gracePeriod" .Values }}
      containers:
        - name: {{ .Values.role }}
          {{- include "quorate.container" .Values.image | nindent 10 }}
          command: [python, -m, quorate.cli._containers, join-in-pod, /chart/values.json]
          workingDir: /site
          env:
            {{- include "quorate.variables" (list (include "site.env" . | fromYaml) .Values.extraEnv) | nindent 12 }}
          resources: {{ include "quorate.resourcesWithGpus" .Values }}
          readinessProbe:
            exec:
              command: [sh, -c, {{ toJson $heartbeat }}]
            periodSeconds: 5
            timeoutSeconds: 5
          # It restarts a site whose task hangs, but not one that is starting or has lost its coordinator.
          livenessProbe:
            exec:
              command:
                - sh
                - -c
                - {{ printf "%s || python -m quorate.cli._containers may-lack-heartbeat" $heartbeat | toJson }}
            initialDelaySeconds: 60
            periodSeconds: 60
            timeoutSeconds: 120
            failureThreshold: 3
            terminationGracePeriodSeconds: 30 # that task would never finish
          volumeMounts:
            - {name: state, mountPath: /site}
            - {name: tmp, mountPath: /tmp}
            - {name: values, mountPath: /chart, readOnly: true}
            - {name: invitation, mountPath: /invitation, readOnly: true}
            {{- if $isSite }}
            - {name: images, mountPath: /images, readOnly: true, subPath: {{ .Values.images.subPath | quote }}}
            {{- end }}
            {{- if .Values.enrolmentSecret }}
            - {name: enrolment, mountPath: /enrolment, readOnly: true}
            {{- end }}
            {{- if .Values.weights.existingClaim }}
            - {name: {{ $weightsVolume }}, mountPath: /weights, readOnly: true, subPath: {{ .Values.weights.subPath | quote }}}
            {{- end }}
            {{- with .Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        - name: state
          persistentVolumeClaim: {claimName: {{ include "quorate.claimName" (list . "state" .Values.persistence) }}}
        - name: tmp
          emptyDir: {}
        - name: values
          configMap: {name: {{ include "quorate.name" (list . "values") }}}
        - name: invitation
          secret: {secretName: {{ include "site.invitationSecret" . | quote }}, optional: true, defaultMode: 0440}
        {{- if $isSite }}
        - name: images # without `readOnly` here, fsGroup would change the group and the mode of every image
          persistentVolumeClaim: {claimName: {{ .Values.images.existingClaim | quote }}, readOnly: true}
        {{- end }}
        {{- with .Values.enrolmentSecret }}
        - name: enrolment
          secret: {secretName: {{ . | quote }}, defaultMode: 0440}
        {{- end }}
        {{- with and (eq $weightsVolume "weights") .Values.weights.existingClaim }}
        - name: weights
          persistentVolumeClaim: {claimName: {{ . | quote }}, readOnly: true}
        {{- end }}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
