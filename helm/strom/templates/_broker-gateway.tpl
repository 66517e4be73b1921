{{/* Gateways in the brokers' processes. With --reuse-values, values from an older chart may not have the section broker.gateway. */}}

{{/* "true" if the pods of this tier run a broker with a gateway, or empty. Arguments: (dict "root" $ "tier" "broker"). */}}
{{- define "strom.broker.gateway" -}}
{{- if and (eq .tier "broker") (dig "enabled" false (.root.Values.broker.gateway | default dict)) }}true{{ end -}}
{{- end -}}

{{/* The values of the brokers as JSON. With a gateway, they also get the variables and volumes of the other gateways, because
gateway.config can refer to them. If both have the same entry, that of the brokers is used. */}}
{{- define "strom.broker.values" -}}
{{- $values := deepCopy .Values.broker -}}
{{- if include "strom.broker.gateway" (dict "root" . "tier" "broker") -}}
{{- range $list, $key := dict "extraEnv" "name" "extraVolumes" "name" "extraVolumeMounts" "mountPath" -}}
{{- $own := get $values $list | default list -}}
{{- $taken := list -}}
{{- range $own }}{{ $taken = append $taken (get . $key) }}{{ end -}}
{{- $added := list -}}
{{- range get $.Values.gateway $list | default list -}}
{{- if not (has (get . $key) $taken) -}}
{{- $added = append $added . -}}
{{- else if and (ne $list "extraEnv") (not (has . $own)) -}}
{{- fail (printf "broker.%s and gateway.%s have different entries with the %s %s, but broker.gateway.enabled puts both into one pod; change one of them" $list $list $key (get . $key)) -}}
{{- end -}}
{{- end -}}
{{- $_ := set $values $list (concat $added $own) -}}
{{- end -}}
{{- $_ := set $values "extraEnvFrom" (concat (.Values.gateway.extraEnvFrom | default list) ($values.extraEnvFrom | default list)) -}}
{{- end -}}
{{- toJson $values -}}
{{- end -}}

{{/* The script of a broker with a gateway. It reads gateway.properties itself instead of a copy in broker.properties. When the value is
disabled, the ConfigMap changes before the pods are replaced, and a restarted container must still enforce the ACLs. */}}
{{- define "strom.broker.gateway.script" -}}
{{- with include "strom.gateway.script" .root | trim -}}
mask=$(umask)
{{ . }}
umask "$mask"
{{ end -}}
id=$(( {{ int .values.nodeIdBase }} + ${POD_NAME##*-} ))
case $POD_IP in *:*) POD_IP="[$POD_IP]";; esac
export STROM_GRPC_ADVERTISED="$POD_IP:9190"
export STROM_KAFKA_DIRECT_LISTENERS="{{ include "strom.gateway.listener" .root }}://{{ include "strom.direct.name" .root }}-$id.{{ include "strom.domain" .root }}:9092"
exec strom server --roles broker,gateway --set node.id=$id \
{{- if .root.Values.internalTls.enabled }}
  --set strom.grpc.tls.certificate.file=/etc/strom-tls/broker-gateway-$id.crt \
  --set strom.grpc.tls.key.file=/etc/strom-tls/broker-gateway-$id.key \
{{- end }}
  --properties /etc/strom/gateway.properties --properties /etc/strom/broker.properties
{{- end -}}

{{/* The name of the network policy of such brokers. With -ID, the name of the Service that leads to one of them. */}}
{{- define "strom.direct.name" -}}
{{ include "strom.fullname" . }}-broker-direct
{{- end -}}

{{/* Rejects values with which such brokers could not start, or clients could not reach them. Secrets are only checked with access to the
cluster. */}}
{{- define "strom.broker.gateway.guards" -}}
{{- $tier := dict "root" . "tier" "broker" "values" .Values.broker -}}
{{- if .Values.gateway.advertisedHost -}}
{{- fail "broker.gateway.enabled cannot be used with gateway.advertisedHost: clients would get addresses of brokers that only work inside the cluster. Use gateway.external for clients outside the cluster, or set broker.gateway.enabled=false" -}}
{{- end -}}
{{- if hasKey (.Values.gateway.config | default dict) "broker.rack" -}}
{{- fail "with broker.gateway.enabled, broker.rack in gateway.config would also apply to the brokers; remove it, or set broker.gateway.enabled=false" -}}
{{- end -}}
{{- range .Values.gateway.extraVolumes -}}
{{- if eq .name "data" -}}
{{- fail "gateway.extraVolumes has a volume named data, which is the name of the brokers' own volume; rename it, or set broker.gateway.enabled=false" -}}
{{- end -}}
{{- end -}}
{{- if eq (include "strom.internal.source" .) "secret" -}}
{{- with lookup "v1" "Secret" .Release.Namespace .Values.internalTls.existingSecret -}}
{{- $secret := . -}}
{{- range include "strom.internal.names" $tier | trim | splitList "\n" -}}
{{- if not (hasKey ($secret.data | default dict) (printf "%s.crt" .)) -}}
{{- fail (printf "the Secret %s has no %s.crt: with broker.gateway.enabled, each broker needs a certificate with the URIs strom://broker/ID and strom://gateway. Add it with its key, or set broker.gateway.enabled=false" $secret.metadata.name .) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- $domain := include "strom.domain" . -}}
{{- $hosts := list -}}
{{- range $i := until (include "strom.replicas" $tier | int) -}}
{{- $hosts = append $hosts (printf "%s-%d.%s" (include "strom.direct.name" $) (add (int $.Values.broker.nodeIdBase) $i) $domain) -}}
{{- end -}}
{{- with include "strom.tls.missing.host" (dict "root" . "hosts" $hosts) -}}
{{- fail (printf "the certificate in the Secret %s is not valid for %s, to which clients connect with broker.gateway.enabled. Add this name or *.%s, or set broker.gateway.enabled=false" $.Values.tls.existingSecret . $domain) -}}
{{- end -}}
{{- end -}}
