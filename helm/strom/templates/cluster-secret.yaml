{{- include "strom.defaults" . -}}
{{- /* The cluster id and other values that must not change. Like the volumes, this Secret remains after an uninstall. The job
strom-access adds the key access, which no manifest may have. */ -}}
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "strom.fullname" . }}-cluster
  labels:
    {{- include "strom.labels" . | nindent 4 }}
  annotations:
    {{- include "strom.keep" . | nindent 4 }}
type: Opaque
data:
  {{- if or .Values.clusterId (not (include "strom.without.lookup" .)) }}
  cluster-id: {{ include "strom.clusterId" . | b64enc }}
  {{- end }}
  controller-node-id-base: {{ int .Values.controller.nodeIdBase | toString | b64enc }}
  broker-node-id-base: {{ int .Values.broker.nodeIdBase | toString | b64enc }}
  controllers: {{ include "strom.founders" . | b64enc }}
  {{- /* Argo CD's next sync reads this. The ConfigMap of the last sync would be missing after Helm, or in a recreated application. */}}
  registry-on-load-balancer: {{ include "strom.schema.registry.exposed" . | default "false" | b64enc }}
  {{- if not (or (include "strom.without.lookup" .) (include "strom.has.old.defaults" .)) }}
  defaults: {{ b64enc "0.5" }}
  {{- end }}
