{{- /* The checks for which values.schema.json cannot give a useful message. */ -}}
{{- if not (regexMatch "^[a-z][a-z0-9-]{0,39}$" .Release.Name) }}
{{- fail "the release name is also the name of the cluster: use at most 40 characters from a-z, 0-9 and '-', and start with a letter" }}
{{- end }}
{{- if has .Release.Name (list "y" "n" "yes" "no" "on" "off" "true" "false" "null") }}
{{- fail (printf "the release name is %s, which YAML does not read as a string: choose another name" .Release.Name) }}
{{- end }}
{{- if not .Values.trustDomain }}
{{- fail "trustDomain is not set: set it to the SPIFFE trust domain of your certificates, such as example.org" }}
{{- end }}
{{- if not .Values.image.repository }}
{{- fail "image.repository is not set: build the target \"node\" of dist/containers/Containerfile, push it to your registry, and set its name" }}
{{- end }}
{{- if regexMatch "@|:[^/]*$" .Values.image.repository }}
{{- fail "image.repository contains a tag or a digest: move it to image.tag, as TAG or TAG@sha256:DIGEST" }}
{{- end }}
{{- if and .Values.tls.certManager.enabled (not .Values.tls.certManager.issuerRef.name) }}
{{- fail "tls.certManager.issuerRef.name is not set: name the issuer that signs with Lapse's CA" }}
{{- end }}
{{- $replicas := int .Values.replicaCount }}
{{- if le (int .Values.tls.highestNodeId) $replicas }}
{{- fail (printf "tls.highestNodeId is %v, which leaves no ID for replacing one of %d nodes: raise it" .Values.tls.highestNodeId $replicas) }}
{{- end }}
{{- /* LIMIT_CONFIG_LINE is 640 bytes, including the key and the line ending. */}}
{{- $length := include "lapse.endpoints" . | len }}
{{- if and .Values.agents (gt $length 620) }}
{{- fail (printf "the endpoints have %d characters, but agent.conf allows 620: use a shorter release name or namespace" $length) }}
{{- end }}
{{- $installed := lookup "v1" "ConfigMap" .Release.Namespace .Release.Name | dig "data" "replicas" "0" | int }}
{{- if lt $replicas $installed }}
{{- fail (printf "cannot lower replicaCount to %d, because the deleted pods would still count toward the quorum: set it to %d" $replicas $installed) }}
{{- end }}
{{- with .Values.backup.copy }}
{{- if not (and .image .command) }}
{{- fail "backup.copy lacks image or command: set both, because the nodes may delete audit records after this container has succeeded" }}
{{- end }}
{{- if .restartPolicy }}
{{- fail "backup.copy.restartPolicy cannot be set, because the job would confirm the copy before it is complete" }}
{{- end }}
{{- end }}
{{- with .Values.config.node }}
{{- fail "config.node cannot be set, because the chart and lapse-nodes manage the node ID, the data directory and the join list" }}
{{- end }}
{{- range $listener, $port := dict "client" 7400 "peer" 7401 "http" 7402 }}
{{- $address := dig "listen" $listener "" $.Values.config | toString }}
{{- if and $address (not (hasSuffix (print ":" $port) $address)) }}
{{- fail (printf "config.listen.%s is %s, but the chart requires port %d" $listener $address $port) }}
{{- end }}
{{- end }}
