apiVersion: v2
name: lapse
description: A cluster of Lapse, the replicated store of just-in-time access grants
type: application
version: 1.0.0-rc.4.dev
appVersion: 1.0.0-rc.4.dev
kubeVersion: ">=1.29.0-0"
annotations:
  licenses: Apache-2.0
