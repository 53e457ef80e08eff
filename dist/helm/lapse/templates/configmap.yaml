apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "lapse.labels" (list . "node") | nindent 4 }}
data:
  lapsed.conf: |
    {{- include "lapse.nodeConfig" . | nindent 4 }}
  {{- with .Values.init.recoveryKey }}
  recovery.pub: {{ quote . }}
  {{- end }}
  # lapse-nodes reads the remaining keys.
  domain: {{ include "lapse.domain" . }}
  operator: spiffe://{{ .Values.trustDomain }}/{{ .Values.init.operator }}
