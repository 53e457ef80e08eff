# An application with the agent as a sidecar (docs/operations/kubernetes.md, "Run the agent as a sidecar").
#
# The application or its proxy sends checks to 127.0.0.1:7480. The Helm chart creates the ConfigMap lapse-agent-reports for the
# value agents.reports. For a pod that requests access instead of enforcing it, see web.yaml.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: reports
  namespace: shop
spec:
  replicas: 2
  selector:
    matchLabels: {app: reports}
  template:
    metadata:
      labels:
        app: reports
        lapse-agent: lapse-agent-reports # The chart's PodMonitor selects this label.
    spec:
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532 # If the application runs as another user, add that user to http.uids.
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      initContainers:
        # A sidecar container starts before the application and stops after it (Kubernetes 1.29 or later).
        - name: lapse-agent
          image: registry.example.com/lapse:1.0.0-rc.4.dev # The target "enforcement" of dist/containers/Containerfile.
          restartPolicy: Always
          args: [agent, --config, /etc/lapse/config/agent.conf]
          env:
            - {name: LAPSE_GROUP_ACCESS, value: "yes"}
          ports:
            - {name: lapse-metrics, containerPort: 7483}
          startupProbe:
            httpGet: {path: /readyz, port: 7483}
            periodSeconds: 1
            failureThreshold: 300
          readinessProbe:
            httpGet: {path: /readyz, port: 7483}
            periodSeconds: 2
          livenessProbe:
            httpGet: {path: /healthz, port: 7483}
            timeoutSeconds: 5
          resources:
            requests: {cpu: 50m, memory: 64Mi}
          securityContext: &restricted
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: lapse-config, mountPath: /etc/lapse/config, readOnly: true}
            - {name: lapse-tls, mountPath: /etc/lapse/tls, readOnly: true}
            - {name: lapse-state, mountPath: /var/lib/lapse-agent}
      containers:
        - name: reports
          image: registry.example.com/shop/reports:1
          env:
            - {name: LAPSE_AGENT, value: "http://127.0.0.1:7480"} # The session clients default to a Unix socket.
          securityContext: *restricted
      volumes:
        - name: lapse-config
          configMap: {name: lapse-agent-reports}
        - name: lapse-tls
          secret:
            secretName: lapse-agent-reports
            defaultMode: 288 # 0440
        - name: lapse-state
          emptyDir: {}
