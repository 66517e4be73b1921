{{/* The checks of certificates before a sync. A check is left out if its Secret does not exist, because the sync may create it. */}}

{{/* The hosts for which the certificate in tls.existingSecret must be valid, as SECRET/HOST, separated by spaces. */}}
{{- define "strom.sync.hosts" -}}
{{- $hosts := list -}}
{{- if include "strom.tls.route" . | fromJson -}}
{{- $hosts = include "strom.tls.route.hosts" . | splitList "\n" -}}
{{- end -}}
{{- if include "strom.broker.gateway" (dict "root" . "tier" "broker") -}}
{{- range until (int .Values.broker.replicaCount) -}}
{{- $hosts = append $hosts (printf "%s-%d.%s" (include "strom.direct.name" $) (add (int $.Values.broker.nodeIdBase) .) (include "strom.domain" $)) -}}
{{- end -}}
{{- end -}}
{{- if and .Values.tls.enabled .Values.tls.existingSecret -}}
{{- range $i, $host := $hosts }}{{ if $i }} {{ end }}{{ $.Values.tls.existingSecret }}/{{ $host }}{{ end -}}
{{- end -}}
{{- end -}}

{{/* The certificates that brokers with a gateway need in internalTls.existingSecret, as JSON. */}}
{{- define "strom.sync.broker.certificates" -}}
{{- $tier := dict "root" . "tier" "broker" "values" .Values.broker -}}
{{- $files := list -}}
{{- if and (eq (include "strom.internal.source" .) "secret") (include "strom.broker.gateway" $tier) -}}
{{- range include "strom.internal.names" $tier | trim | splitList "\n" }}{{ $files = append $files (print . ".crt") }}{{ end -}}
{{- end -}}
{{- toJson $files -}}
{{- end -}}

{{/* The sources of the job's volume. It gets no private keys. */}}
{{- define "strom.sync.certificates" -}}
{{- if include "strom.sync.hosts" . }}
- secret: { name: {{ quote .Values.tls.existingSecret }}, optional: true, items: [{ key: tls.crt, path: gateways.crt }] }
{{- end }}
{{- $source := include "strom.internal.source" . }}
{{- if eq $source "chart" }}
- secret: { name: {{ include "strom.fullname" . }}-internal-ca, optional: true, items: [{ key: tls.crt, path: ca.crt }] }
{{- else if eq $source "secret" }}
- secret:
    name: {{ quote .Values.internalTls.existingSecret }}
    optional: true
    items:
      {{- range prepend (include "strom.sync.broker.certificates" . | fromJsonArray) "ca.crt" }}
      - { key: {{ . }}, path: {{ . }} }
      {{- end }}
{{- end }}
{{- end -}}

{{- define "strom.sync.certificate.checks" -}}
{{- $advice := "If this sync changes the Secret, sync the Secret first" }}
certificates=/etc/strom-certificates
{{- with include "strom.sync.broker.certificates" . | fromJsonArray }}
for file in {{ join " " . }}; do
  [ -e $certificates/ca.crt ] && [ ! -e $certificates/$file ] || continue
  echo "The Secret {{ $.Values.internalTls.existingSecret }} has no $file. With broker.gateway.enabled, each broker needs a certificate" \
    "with the URIs strom://broker/ID and strom://gateway. Add it with its key. {{ $advice }}"
  exit 1
done
{{- end }}
command -v openssl > /dev/null || exit 0
{{- with include "strom.sync.hosts" . }}
{{- /* Clients may work without verifying names. So a name is only reported if the cluster uses it already, or if that is unknown. */}}
for entry in {{ . }}; do
  [ -e $certificates/gateways.crt ] || break
  openssl x509 -in $certificates/gateways.crt -noout -checkhost "${entry#*/}" | grep -q "NOT match" || continue
  echo "The certificate in the Secret ${entry%/*} is not valid for ${entry#*/}, to which clients connect." \
    "Add this name or a wildcard for it. {{ $advice }}"
  [ -n "$LAST_BROKER_NODE_ID_BASE" ] || exit 1
  case " ${LAST_TLS_HOSTS-$entry} " in *" $entry "*) ;; *) exit 1 ;; esac
done
{{- end }}
{{- if has (include "strom.internal.source" .) (list "chart" "secret") }}
{{- $full := include "strom.fullname" . }}
{{- /* A controller sends its certificate before it rejects this client. Without an answer, the sync may be the repair. */}}
[ -e $certificates/ca.crt ] || exit 0
controller={{ $full }}-controller-0.{{ $full }}-controller.{{ include "strom.domain" . }}:9190
handshake=$(timeout 10 openssl s_client -connect $controller -alpn h2 -CAfile $certificates/ca.crt -no-CApath -partial_chain \
  -no_check_time < /dev/null 2>&1) || :
{{- /* These are OpenSSL's errors for a wrong signature and for an unknown issuer. */}}
if printf '%s\n' "$handshake" | grep -qE '^verify error:num=(2|7|18|19|20|21):'; then
  echo "The CA of internalTls has been replaced: it has not signed the certificate of $controller. Old and new pods could not" \
    "communicate. Restore the old CA, or create the application again as docs/deploying/gitops.md describes"
  exit 1
fi
{{- end }}
{{- end -}}
