apiVersion: v2
name: quorate-site
description: A site or a key holder of a Quorate federation. It connects to its coordinator, and opens no port.
type: application
version: 0.41.0
appVersion: "0.41.0"
kubeVersion: ">=1.25.0-0"
keywords: [federated-learning, clip, celery]
