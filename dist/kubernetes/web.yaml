# A service whose pods log in by themselves, with the token of their service account (docs/guides/single-sign-on.md, "Log in from CI jobs and Kubernetes").
#
# A token belongs to the first key that shows it. So the key lies in an emptyDir: that outlives each container of the pod, which starts again
# with the same token. The container "login" logs in before the others start, and again whenever the platform has renewed the token.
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
        runAsUser: 1000 # the same for all containers: nobody else can read the key
        fsGroup: 1000
      initContainers:
        - name: login
          image: registry.example.com/shop/web:1 # has the package lapse
          restartPolicy: Always # it goes on beside the others (Kubernetes 1.29)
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
