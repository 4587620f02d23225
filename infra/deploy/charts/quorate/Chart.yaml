apiVersion: v2
name: quorate
description: The coordinator of a Quorate federation, with a pool of workers and a gateway for sites
type: application
version: 0.41.0
appVersion: "0.41.0"
kubeVersion: ">=1.27.0-0"
keywords: [federated-learning, clip, celery]
