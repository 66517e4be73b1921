{{- include "strom.defaults" . -}}
{{- /* A Service cannot keep one of its ports off its load balancer, so the registry then has its own one. */ -}}
{{- if and (include "strom.schema.registry" .) (ne .Values.gateway.service.type "ClusterIP") }}
{{- with include "strom.schema.registry.host" . }}
{{- if include "strom.tls.missing.host" (dict "root" $ "hosts" (list .)) }}
{{- fail (printf "the certificate in the Secret %s is not valid for %s, the Service of the schema registry. Add this name, or set schemaRegistry.onLoadBalancer=true to serve the registry outside the cluster" $.Values.tls.existingSecret .) }}
{{- end }}
{{- end }}
apiVersion: v1
kind: Service
metadata:
  name: {{ include "strom.fullname" . }}-schema-registry
  labels:
    {{- include "strom.labels" . | nindent 4 }}
    app.kubernetes.io/component: gateway
spec:
  {{- with include "strom.traffic.distribution" . }}{{ . | nindent 2 }}{{ end }}
  selector:
    {{- include "strom.selector" . | nindent 4 }}
    app.kubernetes.io/component: gateway
  ports:
    # The console and `strom schema` look for the registry on the host of their bootstrap server.
    - { name: kafka, port: 9092, targetPort: kafka }
    - { name: schema-registry, port: 8081, targetPort: schema-registry }
{{- end }}
