apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "lapse.labels" (list . "node") | nindent 4 }}
spec:
  clusterIP: None
  # A node becomes ready only after it has reached its peers by their names.
  publishNotReadyAddresses: true
  selector: {{- include "lapse.selector" (list . "node") | nindent 4 }}
  ports:
    - {name: client, port: 7400}
    - {name: peer, port: 7401}
    - {name: metrics, port: 7402}
