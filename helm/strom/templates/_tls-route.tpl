{{/* Clients outside the cluster that connect through a Gateway of the Gateway API. The gateways serve all broker ids on one port, and
distinguish them by the server name in the TLS handshake. */}}

{{/* gateway.external.tlsRoute with its defaults as JSON, or {} for other types. With --reuse-values, values from an older chart have no
defaults for this section. */}}
{{- define "strom.tls.route" -}}
{{- $external := .Values.gateway.external | default dict -}}
{{- $route := dict -}}
{{- if eq ($external.type | default "") "TLSRoute" -}}
{{- $route = merge (deepCopy ($external.tlsRoute | default dict)) (dict "port" 443 "brokerHost" (printf "broker-{id}.%s" $external.host)) -}}
{{- end -}}
{{- toJson $route -}}
{{- end -}}

{{/* The host names for bootstrapping and for each broker, one per line. */}}
{{- define "strom.tls.route.hosts" -}}
{{- $route := include "strom.tls.route" . | fromJson -}}
{{ .Values.gateway.external.host }}
{{- range $i := until (include "strom.brokers.in.upgrade" . | int) }}
{{ replace "{id}" (add (int $.Values.broker.nodeIdBase) $i | toString) $route.brokerHost }}
{{- end }}
{{- end -}}

{{/* Rejects values with which the Gateway could not route clients to the gateways. */}}
{{- define "strom.tls.route.guards" -}}
{{- $route := include "strom.tls.route" . | fromJson -}}
{{- $external := .Values.gateway.external -}}
{{- if not (hasSuffix "SSL" (include "strom.protocol" .)) -}}
{{- fail "gateway.external.type is TLSRoute, which routes by the host name in the TLS handshake; set tls.enabled=true" -}}
{{- end -}}
{{- if not $route.parentRefs -}}
{{- fail "gateway.external.tlsRoute.parentRefs is empty: set it to the Gateway, such as [{ name: my-gateway, namespace: infra }]" -}}
{{- end -}}
{{- $label := "[a-z0-9]([-a-z0-9]*[a-z0-9])?" -}}
{{- $name := printf "^%s(\\.%s)*$" $label $label -}}
{{- if or (not (regexMatch $name $external.host)) (regexMatch "^[0-9.]+$" $external.host) -}}
{{- fail (printf "gateway.external.host is %q, but a TLSRoute needs a DNS name in lower case, such as kafka.example.com" $external.host) -}}
{{- end -}}
{{- if not (and (regexMatch "^[^.{]*\\{id\\}[^.{]*\\.[^{]+$" $route.brokerHost) (regexMatch $name (replace "{id}" "0" $route.brokerHost))) -}}
{{- fail (printf "gateway.external.tlsRoute.brokerHost is %q, but must be a DNS name in lower case with {id} in its first label, such as kafka-{id}.example.com" $route.brokerHost) -}}
{{- end -}}
{{- $hosts := include "strom.tls.route.hosts" . | splitList "\n" -}}
{{- if has $external.host (rest $hosts) -}}
{{- fail (printf "gateway.external.host is %s, which is also the name of a broker; change it or gateway.external.tlsRoute.brokerHost" $external.host) -}}
{{- end -}}
{{- $port := int $external.port -}}
{{- $first := add (int .Values.gateway.brokerPortBase) (int .Values.broker.nodeIdBase) -}}
{{- if or (has $port (list 9092 9644)) (and (le $first $port) (lt $port (add $first (len (rest $hosts))))) -}}
{{- fail (printf "gateway.external.port is %d, which the gateways already use. With a TLSRoute, set the port for clients in gateway.external.tlsRoute.port" $port) -}}
{{- end -}}
{{- with include "strom.tls.missing.host" (dict "root" . "hosts" $hosts) -}}
{{- fail (printf "the certificate in the Secret %s is not valid for %s, to which clients connect through the TLSRoute. Add this name or a wildcard for it" $.Values.tls.existingSecret .) -}}
{{- end -}}
{{- end -}}
