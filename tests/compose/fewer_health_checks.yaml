# .ci/run lays this over compose.yaml if it starts its own engine.
# Docker starts several processes for each check, which slows a small machine down.
services:
  redis: {healthcheck: {interval: 8s}}
  minio: {healthcheck: {interval: 8s}}
  worker: {healthcheck: {interval: 15s}}
