{{/* TLS, SASL and ACLs of clients. With --reuse-values, values from an older chart may not have these sections. */}}

{{- define "strom.protocol" -}}
{{- dig "enabled" false (.Values.sasl | default dict) | ternary "SASL_" "" -}}
{{- dig "enabled" false (.Values.tls | default dict) | ternary "SSL" "PLAINTEXT" -}}
{{- end -}}

{{/* The Secret with the gateways' tls.crt and tls.key, and ca.crt for clients. cert-manager writes no ca.crt for public issuers such as ACME,
because clients already trust their CA. */}}
{{- define "strom.tls.secret" -}}
{{- .Values.tls.existingSecret | default (printf "%s-tls" (include "strom.fullname" .)) -}}
{{- end -}}

{{/* The "names" and "addresses" in the gateways' certificate, as JSON. */}}
{{- define "strom.tls.subjects" -}}
{{- $full := include "strom.fullname" . -}}
{{- $domain := include "strom.domain" . -}}
{{- /* The wildcard matches the Services for single brokers. */ -}}
{{- $names := list $full (printf "%s.%s" $full .Release.Namespace) (printf "%s.%s.svc" $full .Release.Namespace) -}}
{{- $names = concat $names (list (printf "%s.%s" $full $domain) (printf "*.%s" $domain)) -}}
{{- $more := concat (list .Values.gateway.advertisedHost (dig "host" "" (.Values.gateway.external | default dict))) .Values.tls.extraNames -}}
{{- /* With a wildcard, clients can reach a new broker before the gateways have loaded a new certificate. */ -}}
{{- with include "strom.tls.route" . | fromJson -}}
{{- $more = append $more (regexReplaceAll "^[^.]+" .brokerHost "*") -}}
{{- end -}}
{{- $addresses := list -}}
{{- range compact $more | uniq -}}
{{- if regexMatch "^[0-9.]+$|:" . -}}
{{- $addresses = append $addresses . -}}
{{- else -}}
{{- $names = append $names . -}}
{{- end -}}
{{- end -}}
{{- dict "names" $names "addresses" $addresses | toJson -}}
{{- end -}}

{{/* The first host for which the certificate in tls.existingSecret is not valid. Empty if there is none, or if the Secret cannot be read.
Arguments: (dict "root" $ "hosts" (list "kafka.example.com")). */}}
{{- define "strom.tls.missing.host" -}}
{{- $tls := .root.Values.tls | default dict -}}
{{- if and $tls.enabled $tls.existingSecret -}}
{{- $pem := dig "data" "tls.crt" "" (lookup "v1" "Secret" .root.Release.Namespace $tls.existingSecret) | b64dec -}}
{{- with regexFind "BEGIN CERTIFICATE-----[^-]+" $pem -}}
{{- /* Helm cannot parse certificates, but their DNS names are plain text in the decoded bytes, each after the tag 0x82 and its
length. A length of 128 or more is encoded differently, but such a name is too long to be mistaken for the subject's. */ -}}
{{- $bytes := trimPrefix "BEGIN CERTIFICATE-----" . | nospace | b64dec -}}
{{- $missing := list -}}
{{- range $.hosts -}}
{{- $encoded := lt (len .) 128 | ternary (printf "\x82%c%s" (len .) .) . -}}
{{- if not (or (contains $encoded $bytes) (contains (regexReplaceAll "^[^.]+" . "*") $bytes)) -}}
{{- $missing = append $missing . -}}
{{- end -}}
{{- end -}}
{{- first $missing | default "" -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{/* The Secret with the users' passwords. */}}
{{- define "strom.passwords.secret" -}}
{{- .Values.sasl.existingSecret | default (printf "%s-passwords" (include "strom.fullname" .)) -}}
{{- end -}}

{{/* Settings of the gateways. gateway.config takes precedence. */}}
{{- define "strom.security.config" -}}
{{- $protocol := include "strom.protocol" . -}}
{{- if hasSuffix "SSL" $protocol }}
ssl.keystore.location: /run/strom/keystore.pem
{{- end }}
{{- if hasPrefix "SASL" $protocol }}
sasl.enabled.mechanisms: SCRAM-SHA-512,SCRAM-SHA-256
{{- end }}
{{- with .Values.authorization }}
{{- if .enabled }}
authorizer.class.name: org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users: {{ printf "User:%s" (prepend .superUsers "admin" | join ";User:") | quote }}
{{- end }}
{{- end }}
{{- end -}}

{{/* Properties of a client. Arguments: (dict "root" $ "user" "alice" "password" "…" "ca" "ca.crt"). */}}
{{- define "strom.client.properties" -}}
{{- $protocol := include "strom.protocol" .root -}}
security.protocol={{ $protocol }}
{{- if hasPrefix "SASL" $protocol }}
sasl.mechanism=SCRAM-SHA-512
{{- end }}
{{- if and .user (hasPrefix "SASL" $protocol) }}
sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username="{{ .user }}" password="{{ .password }}";
{{- end }}
{{- if and .ca (hasSuffix "SSL" $protocol) }}
ssl.truststore.type=PEM
ssl.truststore.location={{ .ca }}
{{- end }}
{{- end -}}

{{/* Client properties of the console. They contain no user, because users of the console log in themselves. */}}
{{- define "strom.console.properties" -}}
{{ include "strom.client.properties" (dict "root" . "ca" "/etc/strom-clients/ca.crt") }}
{{- if .Values.console.clusters }}
bootstrap.servers={{ include "strom.console.bootstrap" . }}
{{- end }}
{{- if and (dig "oidc" "issuer" "" .Values.console) (hasPrefix "SASL" (include "strom.protocol" .)) }}
sasl.mechanism=OAUTHBEARER
{{- end }}
{{- include "strom.properties" (list . .Values.console.config) }}
{{- end -}}

{{- define "strom.console.bootstrap" -}}
{{ include "strom.schema.registry.host" . | default (printf "%s.%s" (include "strom.fullname" .) (include "strom.domain" .)) }}:9092
{{- end -}}

{{/* The identity provider of the console. */}}
{{- define "strom.console.oidc" -}}
{{- $oidc := .Values.console.oidc -}}
{{- $own := dict "oidc.issuer" $oidc.issuer "oidc.client.id" $oidc.clientId "oidc.redirect.url" $oidc.redirectUrl -}}
{{- include "strom.properties" (list . (include "strom.config.merge" (list $own $oidc.config) | fromJson)) -}}
{{- end -}}

{{/* A command that escapes the first line of its input for a quoted JAAS option in a properties file. */}}
{{- define "strom.password.escape" -}}
sed 's/[\\"]/\\&/g; s/\\/\\\\/g; q'
{{- end -}}

{{/* Parts of pods that run `strom` as admin: script, environment, mounts and volumes. /run/strom is in memory. */}}
{{- define "strom.login.script" -}}
{{- if ne (include "strom.protocol" .) "PLAINTEXT" -}}
umask 077
{{- if hasPrefix "SASL" (include "strom.protocol" .) }}
password=$(printf %s "$ADMIN_PASSWORD" | {{ include "strom.password.escape" . }})
{{- /* Gateways have this variable, into which Kubernetes inserts the password without escapes. It needs only those of JAAS. */}}
if [ -n "$STROM_SASL_JAAS_CONFIG" ]; then
  STROM_SASL_JAAS_CONFIG="${STROM_SASL_JAAS_CONFIG%%=*}=\"$(printf %s "$ADMIN_PASSWORD" | sed 's/[\\"]/\\&/g; q')\";"
fi
{{- end }}
cat > "$STROM_COMMAND_CONFIG" <<END
{{ include "strom.client.properties" (dict "root" . "user" "admin" "password" "$password" "ca" "/etc/strom-clients/ca.crt") }}
END
{{ include "strom.trust.script" . }}
{{- end -}}
{{- end -}}

{{/* Without ca.crt, clients use the CAs of the image. */}}
{{- define "strom.trust.script" -}}
{{- if hasSuffix "SSL" (include "strom.protocol" .) -}}
test -e /etc/strom-clients/ca.crt || sed -i '/^ssl\.truststore\./d' /run/strom/client.properties
{{- end -}}
{{- end -}}

{{/* Arguments: (dict "root" $). "beforeSync" true makes the Secrets optional, here and in the volumes. */}}
{{- define "strom.login.env" -}}
{{- $protocol := include "strom.protocol" .root -}}
{{- if ne $protocol "PLAINTEXT" }}
- name: STROM_COMMAND_CONFIG
  value: /run/strom/client.properties
{{- end }}
{{- if hasPrefix "SASL" $protocol }}
- name: ADMIN_PASSWORD
  valueFrom: { secretKeyRef: { name: {{ include "strom.passwords.secret" .root | quote }}, key: admin{{ if .beforeSync }}, optional: true{{ end }} } }
{{- end }}
{{- end -}}

{{/* Arguments: (dict "root" $ "keys" (list "tls.crt")). "keys" lists the required files in addition to ca.crt. "passwords" true mounts the
passwords of all users. */}}
{{- define "strom.login.mounts" -}}
{{- $protocol := include "strom.protocol" .root -}}
{{- if ne $protocol "PLAINTEXT" }}
- { name: login, mountPath: /run/strom }
{{- end }}
{{- if hasSuffix "SSL" $protocol }}
- { name: clients-tls, mountPath: /etc/strom-clients, readOnly: true }
{{- end }}
{{- if .passwords }}
- { name: passwords, mountPath: /etc/strom-passwords, readOnly: true }
{{- end }}
{{- end -}}

{{- define "strom.login.volumes" -}}
{{- $protocol := include "strom.protocol" .root -}}
{{- if ne $protocol "PLAINTEXT" }}
- name: login
  emptyDir: { medium: Memory, sizeLimit: 1Mi }
{{- end }}
{{- if hasSuffix "SSL" $protocol }}
- name: clients-tls
  projected:
    defaultMode: 0440
    sources:
      - secret:
          name: {{ include "strom.tls.secret" .root | quote }}
          {{- if .beforeSync }}
          optional: true
          {{- end }}
          items:
            {{- range .keys }}
            - { key: {{ . }}, path: {{ . }} }
            {{- end }}
      - secret: { name: {{ include "strom.tls.secret" .root | quote }}, optional: true, items: [{ key: ca.crt, path: ca.crt }] }
{{- end }}
{{- if .passwords }}
- name: passwords
  secret: { secretName: {{ include "strom.passwords.secret" .root | quote }}, defaultMode: 0440 }
{{- end }}
{{- end -}}

{{/* A CA that remains after an uninstall, as base64 of tls.crt and tls.key. Arguments: (dict "root" $ "name" "strom-ca"). */}}
{{- define "strom.authority" -}}
{{- $kept := lookup "v1" "Secret" .root.Release.Namespace .name -}}
{{- if $kept -}}
{{- pick $kept.data "tls.crt" "tls.key" | toJson -}}
{{- else -}}
{{- $made := genCAWithKey .name 3650 (genPrivateKey "ecdsa") -}}
{{- dict "tls.crt" ($made.Cert | b64enc) "tls.key" ($made.Key | b64enc) | toJson -}}
{{- end -}}
{{- end -}}

{{/* The type of a Secret cannot change, and is Opaque if a job has filled it. Arguments: (dict "root" $ "name" "strom-ca"). */}}
{{- define "strom.tls.secret.type" -}}
{{- dig "type" "kubernetes.io/tls" (lookup "v1" "Secret" .root.Release.Namespace .name) -}}
{{- end -}}

{{/* The Secret of such a CA. Arguments: (dict "root" $ "name" "strom-ca" "authority" (dict …)). */}}
{{- define "strom.authority.secret" -}}
apiVersion: v1
kind: Secret
metadata:
  name: {{ .name }}
  labels:
    {{- include "strom.labels" .root | nindent 4 }}
  annotations:
    {{- include "strom.keep" . | nindent 4 }}
type: {{ include "strom.tls.secret.type" (dict "root" .root "name" .name) }}
data:
  {{- toYaml .authority | nindent 2 }}
{{- end -}}
