{{- include "strom.defaults" . -}}
{{- /* The Services and the network policy through which clients reach the gateways in the brokers' pods. They also exist without
broker.gateway.enabled, because brokers still advertise them after the upgrade or rollback that disables it, until their pods are
replaced. */ -}}
{{- $direct := include "strom.direct.name" . -}}
{{- range $i := until (include "strom.brokers.in.upgrade" . | int) }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $direct }}-{{ add (int $.Values.broker.nodeIdBase) $i }}
  labels:
    {{- include "strom.labels" $ | nindent 4 }}
    app.kubernetes.io/component: broker
spec:
  # A broker leads partitions before its pod is ready, and while it stops.
  publishNotReadyAddresses: true
  selector:
    {{- include "strom.selector" $ | nindent 4 }}
    statefulset.kubernetes.io/pod-name: {{ include "strom.fullname" $ }}-broker-{{ $i }}
  ports:
    - { name: kafka, port: 9092, targetPort: kafka }
    {{- if include "strom.schema.registry" $ }}
    - { name: schema-registry, port: 8081, targetPort: schema-registry }
    {{- end }}
{{- end }}
{{- if .Values.networkPolicy.enabled }}
---
# Selects only the pods that have a gateway.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $direct }}
  labels:
    {{- include "strom.labels" . | nindent 4 }}
    app.kubernetes.io/component: broker
spec:
  podSelector:
    matchLabels:
      {{- include "strom.selector" . | nindent 6 }}
      strom/network-policy: broker-direct
  policyTypes: [Ingress]
  ingress:
    {{- include "strom.ingress" . | nindent 4 }}
    - ports:
        - { port: kafka, protocol: TCP }
        {{- if include "strom.schema.registry" . }}
        - { port: schema-registry, protocol: TCP }
        {{- end }}
      {{- with .Values.networkPolicy.clientsFrom }}
      from:
        {{- toYaml . | nindent 8 }}
      {{- end }}
{{- end }}
