# A site with GPUs, a table of labels, a proxy and no internet.
invitationSecret: from-the-coordinator
images:
  existingClaim: archive
  subPath: studies/chest
  path: labels.csv
  options: [--role, group=patient]
policy: {protection: noise, masks: true, approve: true, epsilon: 8, delta: 1.0e-7, unit: group, accounting: exact, methods: [logistic]}
enrolmentSecret: from-the-key-holder
siteYaml: {keep_days: 90}
persistence: {storageClass: encrypted, size: 100Gi}
weights: {existingClaim: models, subPath: weights}
gpus: 2
resources:
  limits: {memory: 16Gi}
tolerations:
  - {key: nvidia.com/gpu, operator: Exists, effect: NoSchedule}
podSecurityContext: {supplementalGroups: [2000]}
networkPolicy:
  egress:
    - ports: [{port: 53, protocol: UDP}, {port: 53, protocol: TCP}]
    - to: [{ipBlock: {cidr: 192.0.2.7/32}}]
      ports: [{port: 3128}]
extraEnv:
  - name: QUORATE_PROXY
    valueFrom:
      secretKeyRef: {name: proxy, key: url}
commonLabels: {team: radiology}
