{{/* What the operator does. Each template is "true", or empty. With --reuse-values, values from an older chart may lack these keys. */}}

{{- define "strom.operator.resources" -}}
{{- if dig "enabled" false (.Values.resources | default dict) }}true{{ end -}}
{{- end -}}

{{- define "strom.operator.volumes" -}}
{{- if or .Values.broker.persistence.maxSize .Values.broker.persistence.replaceLost }}true{{ end -}}
{{- end -}}

{{- define "strom.operator" -}}
{{- or (include "strom.operator.resources" .) (include "strom.operator.volumes" .) -}}
{{- end -}}

{{/* The names of the pods of some tiers, as JSON: (list ROOT "broker" …). */}}
{{- define "strom.pod.names" -}}
{{- $root := first . -}}
{{- $pods := list -}}
{{- range $tier := rest . -}}
{{- range until (include "strom.replicas" (dict "root" $root "tier" $tier) | int) -}}
{{- $pods = append $pods (printf "%s-%s-%d" (include "strom.fullname" $root) $tier .) -}}
{{- end -}}
{{- end -}}
{{- toJson $pods -}}
{{- end -}}

{{/* The labels and annotations of the objects that the job in operator-finalizers.yaml needs. */}}
{{- define "strom.finalizers.metadata" -}}
labels:
  {{- include "strom.labels" . | nindent 2 }}
annotations:
  helm.sh/hook: post-delete
  helm.sh/hook-weight: "-1"
  helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
{{- end -}}
