workers:
  replicas: 4
  gpus: 1
  image: {tag: local-cuda}
  images: {existingClaim: images, subPath: photos}
  weights: {existingClaim: weights}
  cache: {existingClaim: cache}
  tolerations: [{key: nvidia.com/gpu, operator: Exists, effect: NoSchedule}]
  keda: {enabled: true}
keyHolder: https://keys.example
networkPolicy:
  monitoringFrom: [{namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: metrics}}}]
