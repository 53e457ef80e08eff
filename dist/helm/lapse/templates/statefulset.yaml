apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ .Release.Name }}
  namespace: {{ .Release.Namespace | quote }}
  {{- include "lapse.metadata" (list . "node") | nindent 2 }}
spec:
  replicas: {{ .Values.replicaCount }}
  ordinals: {start: 1}
  serviceName: {{ .Release.Name }}
  # A node is not ready without a quorum, so the pods must start together.
  podManagementPolicy: Parallel
  minReadySeconds: {{ .Values.minReadySeconds }}
  selector:
    matchLabels: {{- include "lapse.selector" (list . "node") | nindent 6 }}
  template:
    {{- $annotations := merge (dict "checksum/config" (include "lapse.nodeConfig" . | sha256sum)) (.Values.podAnnotations | default dict) }}
    metadata: {{- include "lapse.podMetadata" (list . "node" .Values.podLabels $annotations) | nindent 6 }}
    spec:
      {{- include "lapse.pod" . | nindent 6 }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ quote . }}
      {{- end }}
      {{- if .Values.antiAffinity.enabled }}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: {{ .Values.antiAffinity.topologyKey }}
              labelSelector:
                matchLabels: {{- include "lapse.selector" (list . "node") | nindent 18 }}
      {{- end }}
      {{- with .Values.extraInitContainers }}
      initContainers: {{ toJson . }}
      {{- end }}
      containers:
        # lapse-nodes requires that this container is the first.
        - name: lapsed
          {{- include "lapse.container" . | nindent 10 }}
          args: [--config, /etc/lapse/config/lapsed.conf, --await-data]
          env:
            - {name: LAPSE_GROUP_ACCESS, value: "yes"}
            # lapse-nodes writes this key before it adds a node.
            - name: LAPSED_NODE_JOIN
              valueFrom:
                configMapKeyRef: {name: {{ .Release.Name }}-state, key: join, optional: true}
            {{- range .Values.extraEnv }}
            - {{ toJson . }}
            {{- end }}
          ports:
            - {name: client, containerPort: 7400}
            - {name: peer, containerPort: 7401}
            - {name: metrics, containerPort: 7402}
          # A node with an empty volume waits for an operator, and a node with a large log needs time to read it.
          startupProbe:
            httpGet: {path: /healthz, port: metrics}
            periodSeconds: 2
            failureThreshold: 43200
          livenessProbe:
            httpGet: {path: /healthz, port: metrics}
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
            periodSeconds: 2
            timeoutSeconds: 2
          resources: {{ toJson .Values.resources }}
          volumeMounts:
            # The data directory is a subdirectory, because the root of a volume does not belong to the node's user.
            - {name: data, mountPath: /var/lib/lapse}
            - {name: config, mountPath: /etc/lapse/config, readOnly: true}
            - {name: tls, mountPath: /etc/lapse/tls, readOnly: true}
            - {name: tmp, mountPath: /tmp}
            {{- range .Values.extraVolumeMounts }}
            - {{ toJson . }}
            {{- end }}
        {{- range .Values.extraContainers }}
        - {{ toJson . }}
        {{- end }}
      volumes:
        - name: config
          configMap: {name: {{ .Release.Name }}}
        - name: tmp
          emptyDir: {}
        # The list includes future node IDs, so that a replacement does not change the pod template. Such a change would restart a
        # healthy node while another node is missing.
        - name: tls
          projected:
            defaultMode: 288 # 0440
            sources:
              {{- range $id := untilStep 1 (add1 .Values.tls.highestNodeId | int) 1 }}
              - secret:
                  name: {{ $.Release.Name }}-node-{{ $id }}
                  optional: true
                  items:
                    {{- range list "tls.crt" "tls.key" "ca.crt" }}
                    - {key: {{ . }}, path: {{ $id }}/{{ . }}}
                    {{- end }}
              {{- end }}
        {{- range .Values.extraVolumes }}
        - {{ toJson . }}
        {{- end }}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {{- include "lapse.claim" .Values.storage | nindent 8 }}
