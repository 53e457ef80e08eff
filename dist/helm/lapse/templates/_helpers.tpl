{{/* The labels that select the objects of one component. Arguments: the root context and the component. */}}
{{- define "lapse.selector" -}}
app.kubernetes.io/name: lapse
app.kubernetes.io/instance: {{ (first .).Release.Name | quote }}
app.kubernetes.io/component: {{ last . }}
{{- end }}

{{/* The labels of an object, with the same arguments as lapse.selector. */}}
{{- define "lapse.labels" -}}
{{ include "lapse.selector" . }}
app.kubernetes.io/version: {{ (first .).Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ (first .).Release.Service }}
{{- end }}

{{/* The DNS name of the headless Service. The name of each pod is a subdomain of it. */}}
{{- define "lapse.domain" -}}
{{ .Release.Name }}.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{/* The client addresses of the three pods, separated by commas. */}}
{{- define "lapse.endpoints" -}}
{{- range $i, $ordinal := list 1 2 3 }}{{ if $i }},{{ end }}{{ $.Release.Name }}-{{ $ordinal }}.{{ include "lapse.domain" $ }}:7400{{ end }}
{{- end }}

{{/* Renders a map of sections as a configuration file. A list repeats its key. */}}
{{- define "lapse.ini" -}}
{{- range $section, $settings := . }}
[{{ $section }}]
{{- range $key, $value := $settings }}
{{- range kindIs "slice" $value | ternary $value (list $value) }}
{{ $key }} = {{ kindIs "float64" . | ternary (int64 .) . }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{- define "lapse.nodeConfig" -}}
{{- $tls := "/etc/lapse/tls/${node-id}" }}
{{- $defaults := dict
  "node" (dict "data-dir" "/var/lib/lapse/data")
  "listen" (dict "client" "0.0.0.0:7400" "peer" "0.0.0.0:7401" "http" "0.0.0.0:7402")
  "tls" (dict "certificate" (print $tls "/tls.crt") "key" (print $tls "/tls.key") "ca-file" (print $tls "/ca.crt")) }}
{{- include "lapse.ini" (mergeOverwrite $defaults (deepCopy .Values.config)) | trim }}
{{- end }}

{{/* The fields that all pods of the chart share. */}}
{{- define "lapse.pod" -}}
automountServiceAccountToken: false
enableServiceLinks: false
securityContext: {{ toJson .Values.podSecurityContext }}
nodeSelector: {{ toJson .Values.nodeSelector }}
tolerations: {{ toJson .Values.tolerations }}
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ quote . }}
  {{- end }}
{{- end }}
{{- end }}

{{/* The fields that all containers of the chart share. */}}
{{- define "lapse.container" -}}
image: {{ printf "%s:%s" .Values.image.repository (.Values.image.tag | default .Chart.AppVersion) | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}

{{/* The specification of a PersistentVolumeClaim. Argument: a `storage` value. */}}
{{- define "lapse.claim" -}}
accessModes: [ReadWriteOnce]
resources:
  requests:
    storage: {{ .size }}
{{- with .className }}
storageClassName: {{ quote . }}
{{- end }}
{{- end }}
