apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}
  namespace: {{ .Release.Namespace | quote }}
  {{- include "lapse.metadata" (list . "node" .Values.service.labels .Values.service.annotations) | nindent 2 }}
spec:
  clusterIP: None
  {{- with .Values.service.ipFamilyPolicy }}
  ipFamilyPolicy: {{ . }}
  {{- end }}
  {{- with .Values.service.ipFamilies }}
  ipFamilies: {{ toJson . }}
  {{- end }}
  # A node becomes ready only after it has reached its peers by their names.
  publishNotReadyAddresses: true
  selector: {{- include "lapse.selector" (list . "node") | nindent 4 }}
  ports:
    - {name: client, port: 7400}
    - {name: peer, port: 7401}
    - {name: metrics, port: 7402}
