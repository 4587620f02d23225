redis: {url: "rediss://quorate@redis.example:6380/2", existingSecret: own-redis}
s3: {url: "https://s3.example/models", region: eu-central-1, existingSecret: own-s3}
caSecret: own-ca
coordinator: {existingSecret: own-keys, persistence: {existingClaim: own-runs}}
flower: {existingSecret: own-flower}
imagePullSecrets: [{name: registry}]
extraEnv: [{name: HTTPS_PROXY, value: "http://proxy.example:3128"}]
