{{- include "strom.defaults" . -}}
{{- /* Replaces what lookup does, if the chart is rendered without access to the cluster. */ -}}
{{- if include "strom.without.lookup" . }}
# The jobs before the next sync compare their values with these.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "strom.fullname" . }}-last-sync
  labels:
    {{- include "strom.labels" . | nindent 4 }}
data:
  LAST_CONTROLLERS: {{ int .Values.controller.replicaCount | quote }}
  LAST_BROKERS: {{ int .Values.broker.replicaCount | quote }}
  LAST_INTERNAL_TLS: {{ include "strom.internal.source" . | default "none" }}
  LAST_PROTOCOL: {{ include "strom.protocol" . }}
  LAST_TLS_HOSTS: {{ include "strom.sync.hosts" . | quote }}
  {{- /* Users and ACLs change only a hook, which does not start an automated sync. */}}
  LAST_ACCESS: {{ list .Values.sasl .Values.authorization | toJson | sha256sum | quote }}
  LAST_CLUSTER_ID_VALUE: {{ .Values.clusterId | quote }}
---
{{ include "strom.hook" (dict "root" . "name" "before-sync" "hook" "pre-upgrade" "weight" -1 "script" (include "strom.sync.checks" .) "retries" 0
  "offline" true "beforeSync" true "certificates" (include "strom.sync.certificates" . | fromYamlArray)) }}
{{- end }}
