{{- /* With maxUnavailable, the budget of a tier with a single pod blocks no drain. */ -}}
{{- if .Values.podDisruptionBudget.enabled }}
{{- range $tier := list "controller" "broker" "gateway" }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "strom.fullname" $ }}-{{ $tier }}
  labels:
    {{- include "strom.labels" $ | nindent 4 }}
    app.kubernetes.io/component: {{ $tier }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "strom.selector" $ | nindent 6 }}
      app.kubernetes.io/component: {{ $tier }}
{{- end }}
{{- end }}
