apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}
  namespace: {{ .Release.Namespace | quote }}
  {{- include "lapse.metadata" (list . "node") | nindent 2 }}
data:
  lapsed.conf: |
    {{- include "lapse.nodeConfig" . | nindent 4 }}
  {{- with .Values.init.recoveryKey }}
  recovery.pub: {{ quote . }}
  {{- end }}
  # lapse-nodes reads the remaining keys.
  domain: {{ include "lapse.domain" . }}
  replicas: "{{ .Values.replicaCount }}"
  operator: spiffe://{{ .Values.trustDomain }}/{{ .Values.init.operator }}
