# The coordinator of a federation (docs/kubernetes.md). values.schema.json refuses unknown keys.
# Pods do not notice a change inside a Secret. Name a new Secret, or use `kubectl rollout restart`.

# The image that `docker compose build` makes. Push it to a registry that your nodes can reach.
image:
  repository: quorate
  tag: local # give each build a new one; any tag may end with @sha256:DIGEST
  pullPolicy: IfNotPresent
imagePullSecrets: [] # e.g. [{name: registry}]

fullnameOverride: "" # the start of every name; by default the release's name, with "quorate" in it
commonLabels: {}
logLevel: info # debug, info, warning or error

# For secure aggregation: site:NAME for a key holder that you have invited, or its http(s):// address.
keyHolder: ""

# More variables for every container of Quorate (docs/reference/settings.md), e.g. HTTPS_PROXY or HF_HUB_OFFLINE.
# They replace the chart's own.
extraEnv: [] # e.g. [{name: HF_HUB_OFFLINE, value: "1"}]

# For every pod. On OpenShift, set the three ids to null. Elsewhere, the pods of a namespace get one SELinux level, so
# that they can share claims. `seLinuxOptions.level` replaces it.
podSecurityContext:
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001

# One pod with the service and Celery Flower, and with the gateway and the relay if they are on.
coordinator:
  # The runs, the submissions, the signing keys and the gateway's CA. `helm uninstall` keeps every claim.
  persistence: {existingClaim: "", storageClass: "", size: 10Gi}
  # A Secret with the coordinator's first keys: `keyring.json` and the pool's `key`, as `quorate keys init` writes them.
  # The keyring is read only while the claim above has none, so after `quorate keys rotate` the new `key` is enough.
  existingSecret: ""
  maxRuns: 4 # runs at a time; each is a process of the service
  resources:
    requests: {cpu: 100m, memory: 1Gi}
  extraVolumes: []
  extraVolumeMounts: [] # for the service and Flower
  podAnnotations: {}
  nodeSelector: {}
  tolerations: []
  affinity: {}
  priorityClassName: ""

# Celery Flower and the live page. Reach them with `kubectl port-forward`.
flower:
  existingSecret: "" # with the key `password`, for the user ops
  resources:
    requests: {cpu: 20m, memory: 256Mi}

# Opens the coordinator to sites.
gateway:
  enabled: false
  public: "" # HOST[:PORT] as sites see it; empty for sites in this cluster
  tlsSecret: "" # your own certificate instead of a private CA: tls.crt, tls.key and perhaps ca.crt, as from cert-manager
  service:
    type: ClusterIP # LoadBalancer or NodePort for sites outside the cluster
    port: null # by default that of `public`, or 443
    nodePort: null # NodePort needs it
    annotations: {}
    loadBalancerSourceRanges: []
    # The gateway allows 1,000 connections per address, so it should see those of the sites.
    externalTrafficPolicy: Local
  resources: # for the gateway, the relay and the init containers, each
    requests: {cpu: 20m, memory: 128Mi}

# The pool. Its workers play simulated owners, and do the coordinator's part of methods such as perada and feddf.
workers:
  replicas: null # by default 2, or 1 with the gateway
  terminationGracePeriodSeconds: null # for a stopped worker to finish its task; by default 630
  gpus: 0 # nvidia.com/gpu for each worker. It stops if it can use none, so the image needs torch's CUDA build.
  image: {} # what differs from `image` above, e.g. {tag: local-cuda}
  # Your images, read-only at /data. Workers on several nodes need a ReadOnlyMany or ReadWriteMany claim.
  images: {existingClaim: "", subPath: ""}
  # Copies of backbones from `quorate weights`, for a cluster without internet.
  weights: {existingClaim: "", subPath: ""}
  # Features and downloaded models. Without a claim, each new pod downloads and encodes again.
  # Workers on several nodes need a ReadWriteMany claim with working file locks.
  cache: {existingClaim: ""}
  # Lets KEDA 2.12 or newer set the replicas from the tasks that wait or run. We have not run this.
  keda:
    enabled: false
    minReplicas: 1
    maxReplicas: 8
    tasksPerWorker: 2 # waiting tasks for each further worker; every running task has its own
    cooldownSeconds: 300
  resources:
    requests: {cpu: 200m, memory: 2Gi}
  extraEnv: []
  extraVolumes: []
  extraVolumeMounts: []
  podAnnotations: {}
  nodeSelector: {}
  tolerations: []
  affinity: {}
  topologySpreadConstraints: []
  priorityClassName: ""
  runtimeClassName: ""

# The queues of tasks, and the state of runs.
redis:
  url: "" # your own server instead of Valkey: redis://, rediss:// or redis+sentinel://, without a password
  existingSecret: "" # with the key `password`
  image: {repository: valkey/valkey, tag: 9.1.4-alpine, pullPolicy: IfNotPresent}
  persistence: {existingClaim: "", storageClass: "", size: 4Gi}
  resources:
    requests: {cpu: 50m, memory: 256Mi}
  podAnnotations: {}
  nodeSelector: {}
  tolerations: []
  affinity: {}
  priorityClassName: ""

# Models and updates.
s3:
  url: "" # your own store instead of Silo: http(s)://HOST[:PORT]/BUCKET
  region: ""
  existingSecret: "" # with the keys `access-key` and `password`, which is the secret key
  image:
    repository: pgsty/silo
    tag: RELEASE.2026-11-12T00-00-00Z@sha256:c20d112390b9a9ce8c11b8af95ad35bcaa62f4759663c09c936cd8d2b511f329
    pullPolicy: IfNotPresent
  persistence: {existingClaim: "", storageClass: "", size: 20Gi}
  resources:
    requests: {cpu: 50m, memory: 512Mi}
  podAnnotations: {}
  nodeSelector: {}
  tolerations: []
  affinity: {}
  priorityClassName: ""

# A Secret with the key `ca.crt`: the CA of your own Redis or S3. The pods trust it beside the public ones.
caSecret: ""

# Admits only the connections that the pods need. It does not limit what leaves them.
networkPolicy:
  enabled: true
  gatewayFrom: [] # peers that may reach the gateway; empty admits everyone
  # Peers that may reach Flower (5555) and the service's metrics (9464); empty admits nobody. These metrics have no
  # password, and name the sites. `kubectl port-forward` and the probes need no entry.
  monitoringFrom:
    - namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: monitoring}}
    - namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: prometheus}}
    - podSelector: {matchLabels: {app.kubernetes.io/name: prometheus}} # in this release's namespace
  kedaNamespace: keda # where KEDA runs, which reads the queue from Valkey
