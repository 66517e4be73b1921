{{/* Shared parts of the gateways in the Deployment and those in the brokers' pods. */}}

{{/* Name of the listener for clients in the cluster. */}}
{{- define "strom.gateway.listener" -}}
{{- eq (include "strom.protocol" .) "PLAINTEXT" | ternary "PLAINTEXT" "CLIENT" -}}
{{- end -}}

{{/* "true", or empty. With --reuse-values, values from an older chart may not have the section schemaRegistry. */}}
{{- define "strom.schema.registry" -}}
{{- if dig "enabled" false (.Values.schemaRegistry | default dict) }}true{{ end -}}
{{- end -}}

{{/* The host name of the registry's own Service if clients must use it. Empty if the Service for Kafka's clients has the registry's
port. A load balancer that has the port keeps it, and may have had it if the chart cannot see the cluster, or if a release of 0.4 is
installed again. */}}
{{- define "strom.schema.registry.host" -}}
{{- if and (include "strom.schema.registry" .) (ne .Values.gateway.service.type "ClusterIP") -}}
{{- $full := include "strom.fullname" . -}}
{{- $host := printf "%s-schema-registry.%s" $full (include "strom.domain" .) -}}
{{- $isShared := .Values.schemaRegistry.onLoadBalancer -}}
{{- if not (kindIs "bool" $isShared) -}}
{{- $live := dig "spec" dict (lookup "v1" "Service" .Release.Namespace $full) -}}
{{- $isShared = or (include "strom.without.lookup" .) (and (not $live) (include "strom.has.old.defaults" .)) -}}
{{- range $live.ports }}{{ if eq .name "schema-registry" }}{{ $isShared = true }}{{ end }}{{ end -}}
{{- if and $isShared (eq (toString $live.type) "ClusterIP") -}}
{{- fail (printf "gateway.service.type=LoadBalancer would expose the schema registry, whose clients use the same Service. Set schemaRegistry.onLoadBalancer=true to allow that, or false if they will use %s" $host) -}}
{{- end -}}
{{- end -}}
{{- if not $isShared }}{{ $host }}{{ end -}}
{{- end -}}
{{- end -}}

{{/* "true" if the load balancer of gateway.service has the registry's port, or empty. */}}
{{- define "strom.schema.registry.exposed" -}}
{{- if and (include "strom.schema.registry" .) (ne .Values.gateway.service.type "ClusterIP") (not (include "strom.schema.registry.host" .)) }}true{{ end -}}
{{- end -}}

{{/* Commands that run before a gateway starts. Empty without TLS and SASL. */}}
{{- define "strom.gateway.script" -}}
{{- include "strom.login.script" . }}
{{- if hasSuffix "SSL" (include "strom.protocol" .) }}
# The gateway reloads the key and certificate when they change. They must be in one file.
join() { cat /etc/strom-clients/tls.key /etc/strom-clients/tls.crt > /run/strom/new && mv /run/strom/new /run/strom/keystore.pem; }
join
while sleep 10; do join || :; done &
{{- end }}
{{- end -}}

{{/* The listeners and the login of admin. Arguments: (dict "root" $ "external" .Values.gateway.external). Without "external", there
is only the listener for clients in the cluster. */}}
{{- define "strom.gateway.env" -}}
{{- $service := printf "%s.%s" (include "strom.fullname" .root) (include "strom.domain" .root) -}}
{{- $host := .root.Values.gateway.advertisedHost | default $service -}}
{{- $base := int .root.Values.gateway.brokerPortBase -}}
{{- $external := .external | default dict -}}
{{- $protocol := include "strom.protocol" .root -}}
{{- $secured := ne $protocol "PLAINTEXT" -}}
{{- $listener := include "strom.gateway.listener" .root -}}
{{- include "strom.login.env" . }}
{{- if $secured }}
- name: STROM_BOOTSTRAP_SERVERS
  value: "{{ $service }}:9092"
{{- end }}
{{- if hasPrefix "SASL" $protocol }}
- name: STROM_SASL_JAAS_CONFIG
  value: org.apache.kafka.common.security.scram.ScramLoginModule required user_admin="$(ADMIN_PASSWORD)";
{{- end }}
{{- if $external.type }}
{{- $port := int $external.port }}
{{- $route := include "strom.tls.route" .root | fromJson }}
- name: NODE_IP
  valueFrom: { fieldRef: { fieldPath: status.hostIP } }
- name: STROM_LISTENERS
  value: "{{ $listener }}://:9092,EXTERNAL://:{{ $port }}"
- name: STROM_ADVERTISED_LISTENERS
  value: "{{ $listener }}://{{ $host }}:9092,EXTERNAL://{{ $external.host | default "$(NODE_IP)" }}:{{ $route.port | default $port | int }}"
- name: STROM_LISTENER_SECURITY_PROTOCOL_MAP
  value: {{ $listener }}:{{ $protocol }},EXTERNAL:{{ $protocol }}
- name: STROM_KAFKA_BROKER_PORTS
  value: {{ $listener }}:{{ $base }}{{ if not $route }},EXTERNAL:{{ add1 $port }}{{ end }}
{{- with $route }}
- name: STROM_KAFKA_BROKER_HOSTS
  value: "EXTERNAL:{{ .brokerHost }}"
{{- end }}
{{- if not $external.host }}
- name: STROM_KAFKA_SHARED_LISTENERS
  value: EXTERNAL
{{- end }}
{{- else }}
- name: STROM_LISTENERS
  value: "{{ $listener }}://:9092"
- name: STROM_ADVERTISED_LISTENERS
  value: "{{ $listener }}://{{ $host }}:9092"
{{- if $secured }}
- name: STROM_LISTENER_SECURITY_PROTOCOL_MAP
  value: {{ $listener }}:{{ $protocol }}
{{- end }}
- name: STROM_KAFKA_BROKER_PORTS
  value: {{ $base | quote }}
{{- end }}
{{- if include "strom.schema.registry" .root }}
{{- /* With the name of Kafka's listener, the registry shares its certificate and logins. */}}
- name: STROM_SCHEMA_REGISTRY_LISTENER
  value: "{{ $listener }}://:8081"
{{- end }}
{{- end -}}
