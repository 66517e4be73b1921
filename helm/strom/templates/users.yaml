{{- include "strom.defaults" . -}}
{{- /* The Secret with passwords, and the job that creates and removes users and ACLs. */ -}}
{{- $sasl := .Values.sasl | default dict -}}
{{- if $sasl.enabled }}
{{- $name := include "strom.passwords.secret" . -}}
{{- $known := dict -}}
{{- if not (or $sasl.existingSecret (include "strom.without.lookup" .)) }}
{{- $known = dig "data" dict (lookup "v1" "Secret" .Release.Namespace $name) -}}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  labels:
    {{- include "strom.labels" . | nindent 4 }}
  annotations:
    {{- include "strom.keep" . | nindent 4 }}
type: Opaque
data:
  {{- range prepend $sasl.users "admin" }}
  {{ quote . }}: {{ get $known . | default (randAlphaNum 32 | b64enc) }}
  {{- end }}
{{- end }}
{{- $account := include "strom.access.is.recorded" . | empty | ternary "" (printf "%s-access" (include "strom.fullname" .)) }}
---
{{- with $account }}
{{ include "strom.job.account" (dict "root" $ "name" . "resource" "secrets" "verbs" (list "get" "update")
  "names" (list (printf "%s-cluster" (include "strom.fullname" $)))) }}
---
{{- end }}
{{- $script := include "strom.access.script" (dict "root" . "known" (keys $known) "account" $account) }}
{{ include "strom.hook" (dict "root" . "name" "access" "hook" "post-install,post-upgrade,post-rollback" "script" $script
  "retries" 10 "passwords" true "account" $account) }}
{{- end }}
