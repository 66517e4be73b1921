{{- include "strom.defaults" . -}}
{{- /* Without access to the cluster, the manifests have the generated Secrets without their keys, and a job adds these once. Argo CD and
`kubectl apply` neither compare nor remove keys that a manifest has never had. */ -}}
{{- if include "strom.without.lookup" . }}
{{- with $secrets := include "strom.generated.secrets" . | fromJson }}
{{- $name := printf "%s-secrets" (include "strom.fullname" $) }}
{{- /* The Secret of the cluster has other keys, too. */}}
{{- range omit $secrets "cluster" | values | sortAlpha }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ . }}
  labels:
    {{- include "strom.labels" $ | nindent 4 }}
  annotations:
    {{- include "strom.keep" $ | nindent 4 }}
---
{{- end }}
{{ include "strom.job.account" (dict "root" $ "name" $name "resource" "secrets" "names" (values $secrets | sortAlpha) "verbs" (list "get" "update")) }}
---
{{- $pod := include "strom.cli.spec" (dict "root" $ "name" "secrets" "script" (include "strom.generated.script" $) "offline" true "account" $name) }}
apiVersion: batch/v1
kind: Job
metadata:
  {{- /* A job cannot change, so a changed one needs another name. */}}
  {{- $metadata := list $.Values.jobs.podLabels $.Values.jobs.podAnnotations }}
  name: {{ trunc 54 $name | trimSuffix "-" }}-{{ compact $metadata | empty | ternary "" (toJson $metadata) | print $pod | sha256sum | trunc 8 }}
  labels:
    {{- include "strom.labels" $ | nindent 4 }}
    app.kubernetes.io/component: secrets
  annotations:
    # Without pruning, the jobs of earlier syncs stay.
    argocd.argoproj.io/compare-options: IgnoreExtraneous
spec:
  backoffLimit: 10
  template:
    metadata:
      {{- include "strom.cli.metadata" (dict "root" $ "name" "secrets") | nindent 6 }}
    spec:
      {{- $pod | nindent 6 }}
{{- end }}
{{- end }}
