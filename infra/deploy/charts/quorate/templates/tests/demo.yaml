{{- /*
Without the gateway, this pod submits the demo to the service. It needs the service's folder, so it runs on its node.
With the gateway, the pool may be empty. The pod then asks the gateway for its health, and plays the demo's owners itself.
That question holds no secret, and the certificate may have another name than the Service, so it is not verified.
*/ -}}
{{- $submits := not .Values.gateway.enabled }}
{{- $coordinator := .Values.coordinator }}
{{- $place := pick $coordinator "tolerations" }}
{{- $_ := set $place "affinity" (include "quorate.onNodeOf" (list . "coordinator") | fromYaml) }}
apiVersion: v1
kind: Pod
metadata:
  {{- include "quorate.metadata" (list . "test") | nindent 2 }}
  annotations:
    helm.sh/hook: test
    helm.sh/hook-delete-policy: before-hook-creation
spec:
  {{- include "quorate.pod" (list . $place) | nindent 2 }}
  restartPolicy: Never
  shareProcessNamespace: true # as `init: true` in Compose
  containers:
    - name: demo
      {{- include "quorate.container" .Values.image | nindent 6 }}
      command:
        - sh
        - -ec
        - |
          run=helm-test-$$(date -u +%Y%m%d-%H%M%S)
          {{- if $submits }}
          quorate submit demo --name "$$run"
          quorate watch "$$run"
          {{- else }}
          python -c 'import ssl, sys, urllib.request as web
          anybody = web.HTTPSHandler(context=ssl._create_unverified_context())
          print("the gateway answers", web.build_opener(web.ProxyHandler({}), anybody).open(sys.argv[1], timeout=60).status)' \
            https://{{ include "quorate.name" (list . "gateway") }}:{{ include "quorate.gatewayPort" . }}/quorate-health
          quorate run demo --name "$$run" --json >/dev/null # its advice would name a run that ends with this pod
          {{- end }}
          quorate audit "$$run"
      env:
        {{- include "quorate.env" (list . ($submits | ternary (include "quorate.loopEnv" .) "{}") list) | nindent 8 }}
      resources: {{ toJson $coordinator.resources }}
      volumeMounts:
        - {name: tmp, mountPath: /tmp, subPath: tmp}
        - {name: tmp, mountPath: /cache, subPath: cache}
        {{- if $submits }}
        - {name: data, mountPath: /app, subPath: app}
        - {name: data, mountPath: /keys, subPath: keys, readOnly: true}
        - {name: redis-secret, mountPath: /secrets/redis, readOnly: true}
        - {name: s3-secret, mountPath: /secrets/s3, readOnly: true}
        {{- include "quorate.caMount" . | indent 8 }}
        {{- else }}
        - {name: tmp, mountPath: /app, subPath: app}
        {{- end }}
  volumes:
    - {name: tmp, emptyDir: {}}
    {{- if $submits }}
    - name: data
      persistentVolumeClaim: {claimName: {{ include "quorate.claimName" (list . "coordinator" $coordinator.persistence) }}}
    {{- include "quorate.secretVolumes" (list . "redis" "s3") | trim | nindent 4 }}
    {{- include "quorate.caVolume" . | indent 4 }}
    {{- end }}
