apiVersion: v2
name: lapse
description: A cluster of Lapse, the replicated store of just-in-time access grants
type: application
version: 0.7.0
appVersion: 0.7.0
kubeVersion: ">=1.29.0-0"
annotations:
  licenses: Apache-2.0
