{{- if .Values.tls.certManager.enabled }}
{{- $certificates := list }}
{{- range $id := untilStep 1 (add1 .Values.tls.highestNodeId | int) 1 }}
{{- $certificates = append $certificates (dict "component" "node" "name" (print "node-" $id) "path" (print "lapse/node/" $id)) }}
{{- end }}
{{- if .Values.backup.enabled }}
{{- $certificates = append $certificates (dict "component" "backup" "name" "backup" "path" "workload/backup") }}
{{- end }}
{{- range $name, $agent := .Values.agents }}
{{- $certificates = append $certificates
  (dict "component" "agent" "name" (print "agent-" $name) "path" (print "workload/agent-" $name) "namespace" $agent.namespace) }}
{{- end }}
{{- range $certificates }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $.Release.Name }}-{{ .name }}
  namespace: {{ .namespace | default $.Release.Namespace | quote }}
  {{- include "lapse.metadata" (list $ .component) | nindent 2 }}
spec:
  secretName: {{ $.Release.Name }}-{{ .name }}
  issuerRef: {{ toJson $.Values.tls.certManager.issuerRef }}
  duration: {{ $.Values.tls.certManager.duration }}
  privateKey: {algorithm: ECDSA, size: 256, rotationPolicy: Always}
  commonName: {{ .name }}
  uris: ["spiffe://{{ $.Values.trustDomain }}/{{ .path }}"]
  {{- if eq .component "node" }}
  # Any pod can have this node ID.
  dnsNames: ["{{ include "lapse.domain" $ }}", "*.{{ include "lapse.domain" $ }}"]
  usages: [digital signature, client auth, server auth]
  {{- else }}
  usages: [digital signature, client auth]
  {{- end }}
{{- end }}
{{- end }}
