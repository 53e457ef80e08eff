# The settings of the chart. See docs/operations/kubernetes.md.

# The SPIFFE trust domain of all certificates, such as example.org. Required.
trustDomain: ""

# The number of nodes: 3 or 5. You can raise it later, but you cannot lower it.
replicaCount: 3

# The settings that `lapse-nodes init` uses when it creates the cluster. Later changes have no effect on the cluster.
init:
  # The path of the first operator's SPIFFE ID.
  operator: user/operator
  # The contents of recovery.pub from `lapse pki recovery-key`. The key cannot be added later.
  recoveryKey: ""

image:
  # The image that was built from the target "node" of dist/containers/Containerfile. Required.
  repository: ""
  # TAG or TAG@sha256:DIGEST. The default is the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  # The names of Secrets with registry credentials.
  pullSecrets: []

# Node N reads tls.crt, tls.key and ca.crt from the Secret RELEASE-node-N.
tls:
  # The pods mount the Secrets of all node IDs up to this one, if they exist. Each replacement of a node uses one more ID.
  # A change restarts the pods, so raise the value while all nodes are healthy.
  highestNodeId: 12
  certManager:
    # Creates a Certificate for each node ID, for the backup job and for each entry of `agents`.
    enabled: false
    # For example {kind: ClusterIssuer, name: lapse}. The issuer must fill in ca.crt.
    issuerRef: {}
    duration: 2160h

# Settings of lapsed.conf(5), by section and key, for example {log: {format: json}}. Quote yes, no and off.
config:
  raft:
    # Pods share their machine, so they are delayed more often than a node on a dedicated machine, whose default is 150.
    election-timeout-ms: 500

# The data volume of each node. Kubernetes does not allow changes after the installation.
# The audit log fills it unless you set backup.copy and a retention in config.audit. `helm install` prints the expected time.
storage:
  size: 10Gi
  # The default is the cluster's default storage class.
  className: ""

antiAffinity:
  # Requires a different value of topologyKey for each node. Disable it only on a test cluster with fewer machines than nodes.
  enabled: true
  topologyKey: kubernetes.io/hostname

# The time for which a restarted node must be ready before a rolling upgrade continues. Clients reconnect during this time.
minReadySeconds: 10

# A CPU limit is not recommended, because throttling causes elections.
resources:
  requests: {cpu: 250m, memory: 1Gi}
  limits: {memory: 1Gi}

# The security context of the nodes and the backup job. Where the platform assigns the IDs, set them to null.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  seccompProfile: {type: RuntimeDefault}

# The DNS domain of the Kubernetes cluster.
clusterDomain: cluster.local

# The headless Service of the nodes.
service:
  # For example [IPv6] or [IPv6, IPv4]. The first entry must be the family of the pods' primary address. An empty list assumes IPv4.
  ipFamilies: []
  # SingleStack, PreferDualStack or RequireDualStack.
  ipFamilyPolicy: ""
  labels: {}
  annotations: {}

# The chart adds these to all its objects and pods, except for the nodes' volume claims. A change restarts the pods.
# No value overrides the chart's own labels and annotations.
commonLabels: {}
commonAnnotations: {}

# These values have the same format as in a pod. nodeSelector and tolerations also apply to the backup job.
nodeSelector: {}
tolerations: []
priorityClassName: ""
podLabels: {}
podAnnotations: {}
extraEnv: []
extraVolumes: []
extraVolumeMounts: []
extraInitContainers: []
# A pod counts as unavailable while one of these containers is not ready, which blocks upgrades and evictions.
extraContainers: []

# Two CronJobs that write to the volume RELEASE-backups. They read the certificate of workload/backup from the Secret RELEASE-backup.
backup:
  enabled: false
  # The schedule of RELEASE-backup, which saves the cluster's state, and the number of its backups to keep.
  schedule: "17 2 * * *"
  keep: 14
  # The schedule of RELEASE-audit, which saves the audit log. LapseAuditBackupOld assumes an interval below 30 minutes.
  auditSchedule: "*/5 * * * *"
  # A container that copies /backups to another site after each audit backup, and exits with 0 only if the copy is complete.
  # The nodes delete no audit record without it. It needs `image` and `command`, and can write only to /tmp and its own volumes.
  copy: {}
  # The volumes that copy.volumeMounts refers to.
  extraVolumes: []
  # The service account of the jobs, for example for a cloud provider's workload identity.
  serviceAccountName: ""
  storage:
    size: 10Gi
    className: ""
  resources:
    requests: {cpu: 100m, memory: 128Mi}
  podLabels: {}
  podAnnotations: {}

# Objects for the Prometheus Operator.
monitoring:
  # Creates PodMonitors for the nodes and for the pods of `agents`.
  enabled: false
  # Also creates a PrometheusRule with the alerts. The rules cover all clusters, so one release per Prometheus is sufficient.
  alerts: true
  # The address of your copy of the documentation, such as https://docs.example.org/lapse, for the runbook links of the alerts.
  docsUrl: ""
  # The labels by which your Prometheus selects these objects.
  labels: {}

# The applications that run the agent as a sidecar, by name. For each, the chart creates the ConfigMap RELEASE-agent-NAME with agent.conf.
# The agent reads the certificate of workload/agent-NAME from the Secret RELEASE-agent-NAME. dist/kubernetes/agent.yaml shows the pod.
#
#   agents:
#     reports:
#       namespace: shop           # The namespace of the application. The default is that of the release.
#       scope: [web/reports/*]    # The resources that the agent protects.
#       config:                   # Further settings of lapse-agent(5), by section and key.
#         point:                  # Either point.termination or connections.ports is required.
#           termination: sessions # The application closes its own connections. With none, they stay open after a revocation.
#       maps: |                   # The [map NAME] sections as text, because their order matters.
#         [map reports]
#         ...
agents: {}
