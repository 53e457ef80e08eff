# A service whose pods log in automatically with their service account token (docs/guides/single-sign-on.md, "Log in from CI jobs and Kubernetes").
#
# A token is bound to the first key that presents it. The key is therefore stored in an emptyDir, which survives when a
# container restarts with the same token. The "login" container logs in before the other containers start, and again
# after Kubernetes renews the token. For a pod that enforces access instead of requesting it, see agent.yaml.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: web
  namespace: shop
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: web
  namespace: shop
spec:
  replicas: 2
  selector:
    matchLabels: {app: web}
  template:
    metadata:
      labels: {app: web}
    spec:
      serviceAccountName: web
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000 # all containers need the same user, because only the owner can read the key
        fsGroup: 1000
      initContainers:
        - name: login
          image: registry.example.com/shop/web:1 # the image must contain the lapse-client package
          restartPolicy: Always # runs as a sidecar container (Kubernetes 1.29 or later)
          command:
            - sh
            - -c
            - |
              while true; do
                  lapse login login.example.com --token-file /run/secrets/lapse/token && sleep 300 || sleep 5
              done
          startupProbe:
            exec:
              command: [lapse, whoami]
            failureThreshold: 60
          env: &lapse
            - {name: XDG_CONFIG_HOME, value: /run/lapse}
          volumeMounts: &volumes
            - {name: lapse, mountPath: /run/lapse}
            - {name: token, mountPath: /run/secrets/lapse, readOnly: true}
      containers:
        - name: web
          image: registry.example.com/shop/web:1
          env: *lapse
          volumeMounts: *volumes
      volumes:
        - name: lapse
          emptyDir: {medium: Memory}
        - name: token
          projected:
            sources:
              - serviceAccountToken: {audience: lapse, path: token, expirationSeconds: 3600}
