# docs/kubernetes.md explains this chart. A site must set `images.existingClaim`.

# `site`, or `key-holder`, which has no images and no policy. It must match the invitation.
role: site

# The Secret whose one file is the invitation. The default is the release's full name and `-invitation`, such as
# quorate-site-invitation. A new site waits for it. After the site has joined, you may delete it.
invitationSecret: ""

images:
  # Your claim with the images. It is mounted read-only, and its owners and modes never change.
  existingClaim: ""
  # Mount only this folder of the claim.
  subPath: ""
  # A table of labels or a folder, relative to what is mounted. The default reads everything.
  path: ""
  # Options of `quorate init`, such as [--role, group=patient]. A change to `images` makes the site read them anew.
  options: []

# Which runs the site works for (docs/reference/site-yaml.md), such as {protection: masks, approve: true}. `protection`
# is noise, masks or none, and a new site has noise. After a change that protects less, the pod waits until you confirm.
policy: {}

# The Secret whose one file is the output of `quorate key-holder enrol`. The site does not start without it.
enrolmentSecret: ""

# An upgrade fails if it leaves out a key of `policy` or the `enrolmentSecret`, unless you list that, such as [epsilon].
giveUp: []

# Other keys of site.yaml: classes, look_alikes, keep_days, plugins, endpoints and share_domains. With `noise`, the site
# names only the `classes` that you list here. Set `look_alikes` to group or distinct if its log asks about pictures
# that look like copies. With `data`, the site does not call `quorate init`; the claim is at /images.
siteYaml: {}

# The claim for the credentials, the ledger, the models and the cache. `helm uninstall` keeps it, and a new release of
# the same name uses it again. Its file system must support locks.
persistence:
  existingClaim: ""
  storageClass: ""
  size: 20Gi

# For a site without internet: a claim with the folder that `quorate weights` has written. It turns downloads off.
weights:
  existingClaim: ""
  subPath: ""

image:
  repository: quorate
  tag: local # give each build a new one; it may end with @sha256:DIGEST
  pullPolicy: IfNotPresent
imagePullSecrets: []

# How long a stopped site may take to finish its task. By default 630.
terminationGracePeriodSeconds: null

# The number of nvidia.com/gpu. The site starts a process for each, and stops if it can use none.
gpus: 0
resources:
  requests: {cpu: 500m, memory: 2Gi}
nodeSelector: {}
tolerations: []
affinity: {}
priorityClassName: ""
runtimeClassName: ""

# If only a group may read the images, add it to `supplementalGroups`. Choose the user before the first start, because
# only it may read the credentials. The pod has the SELinux level of its namespace, unless you set `seLinuxOptions.level`.
podSecurityContext:
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001

networkPolicy:
  # Refuse every incoming connection.
  enabled: true
  # If there are rules, the pod may connect only to what they name. Include DNS and the coordinator's gateway.
  egress: []

# `info` logs every task and the progress of encoding.
logLevel: info
# Such as QUORATE_PROXY for the coordinator, and HTTPS_PROXY or SSL_CERT_FILE for the download of a model. They
# replace the chart's own.
extraEnv: []
extraVolumes: []
extraVolumeMounts: []

fullnameOverride: ""
commonLabels: {}
podAnnotations: {}
