{{/* Rendering without access to the cluster, as by Argo CD. Such a rendering cannot distinguish an installation from an upgrade. */}}

{{/* "true" if lookup does not work, or empty. With access, even an empty list has fields. Helm needs the right to list Secrets anyway.
The list can be large, so the cluster's own Secret is tried first. */}}
{{- define "strom.without.lookup" -}}
{{- if not (lookup "v1" "Secret" .Release.Namespace (printf "%s-cluster" (include "strom.fullname" .))) -}}
{{- if not (lookup "v1" "Secret" .Release.Namespace "") }}true{{ end -}}
{{- end -}}
{{- end -}}

{{/* Variables through which jobs before a sync see the running cluster. They are unset before the first sync. */}}
{{- define "strom.sync.env" -}}
{{- range $key := list "cluster-id" "controller-node-id-base" "broker-node-id-base" "registry-on-load-balancer" }}
- name: LAST_{{ $key | upper | replace "-" "_" }}
  valueFrom: { secretKeyRef: { name: {{ include "strom.fullname" $ }}-cluster, key: {{ $key }}, optional: true } }
{{- end }}
{{- end -}}

{{/* The script that stops a sync with values that cannot change. upgrades.yaml does the same with lookup. */}}
{{- define "strom.sync.checks" -}}
unchanged() { # NAME OLD NEW ADVICE
  [ -z "$2" ] || [ "$2" = "$3" ] || { echo "$1 cannot change from $2 to $3. $4"; exit 1; }
}
{{- if .Values.clusterId }}
unchanged clusterId "$LAST_CLUSTER_ID" {{ .Values.clusterId | quote }} "Restore the old value"
{{- else }}
unchanged clusterId "$LAST_CLUSTER_ID_VALUE" nothing "The sync would remove the id from the Secret. Restore the old value"
{{- end }}
{{- range $tier := list "controller" "broker" }}
unchanged {{ $tier }}.nodeIdBase "$LAST_{{ upper $tier }}_NODE_ID_BASE" {{ int (index $.Values $tier).nodeIdBase }} "Restore the old value"
{{- end }}
unchanged "The source of the certificates of internalTls" "$LAST_INTERNAL_TLS" {{ include "strom.internal.source" . | default "none" }} \
  "Old and new pods could not communicate. Restore the old value, or create the application again as docs/deploying/gitops.md describes"
{{- /* The job that removes nodes connects to the old gateways with the new protocol. */}}
if [ "${LAST_BROKERS:-0}" -gt {{ int .Values.broker.replicaCount }} ] || [ "${LAST_CONTROLLERS:-0}" -gt {{ int .Values.controller.replicaCount }} ]; then
  unchanged "While nodes are removed, the security protocol" "$LAST_PROTOCOL" {{ include "strom.protocol" . }} \
    "Change tls.enabled and sasl.enabled in a separate sync"
fi
{{- if and (include "strom.schema.registry.exposed" .) (not (kindIs "bool" .Values.schemaRegistry.onLoadBalancer)) }}
{{- /* A new cluster has neither variable. A cluster of 0.4 lacks only the second, and its load balancer keeps the port. */}}
if [ -z "$LAST_BROKER_NODE_ID_BASE" ] || [ "$LAST_REGISTRY_ON_LOAD_BALANCER" = false ]; then
  echo "This sync would expose the schema registry on the load balancer. Set schemaRegistry.onLoadBalancer=true to allow that," \
    "or false if its clients will use {{ include "strom.fullname" . }}-schema-registry.{{ include "strom.domain" . }}"
  exit 1
fi
{{- end }}
{{- include "strom.sync.certificate.checks" . }}
{{- end -}}

{{/* "true" if the cluster was not installed by Helm with the chart of 0.5 or later, or empty. Values with the default auto then keep the
behavior of 0.4. */}}
{{- define "strom.has.old.defaults" -}}
{{- with lookup "v1" "Secret" .Release.Namespace (printf "%s-cluster" (include "strom.fullname" .)) -}}
{{- if not (dig "data" "defaults" "" .) }}true{{ end -}}
{{- end -}}
{{- end -}}

{{/* The Secrets whose keys a job generates, by purpose, as JSON. They would otherwise change with each rendering. */}}
{{- define "strom.generated.secrets" -}}
{{- $full := include "strom.fullname" . -}}
{{- $tls := .Values.tls | default dict -}}
{{- $sasl := .Values.sasl | default dict -}}
{{- $secrets := dict -}}
{{- if not .Values.clusterId -}}
{{- $_ := set $secrets "cluster" (printf "%s-cluster" $full) -}}
{{- end -}}
{{- if and $sasl.enabled (not $sasl.existingSecret) -}}
{{- $_ := set $secrets "passwords" (include "strom.passwords.secret" .) -}}
{{- end -}}
{{- if eq (include "strom.internal.source" .) "chart" -}}
{{- $_ := set $secrets "internalCa" (printf "%s-internal-ca" $full) -}}
{{- end -}}
{{- if and $tls.enabled (not $tls.existingSecret) (not $tls.issuerRef) -}}
{{- $_ := merge $secrets (dict "ca" (printf "%s-ca" $full) "tls" (include "strom.tls.secret" .)) -}}
{{- end -}}
{{- toJson $secrets -}}
{{- end -}}

{{/* The script of that job. Only the gateways' certificate replaces what a Secret has, because its names may have changed. */}}
{{- define "strom.generated.script" -}}
{{- $secrets := include "strom.generated.secrets" . | fromJson -}}
umask 077
cd /run/job
{{- with $secrets.cluster }}
head -c 16 /dev/urandom | base64 | tr +/ A_ | tr -d '=\n' > cluster-id
strom fill-secret {{ . }} cluster-id
{{- end }}
{{- with $secrets.passwords }}
{{- $users := prepend $.Values.sasl.users "admin" | join " " }}
for user in {{ $users }}; do head -c 24 /dev/urandom | base64 | tr +/ AB | tr -d '\n' > $user; done
strom fill-secret {{ . }} {{ $users }}
{{- end }}
{{- $key := "-config /dev/null -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout tls.key" }}
{{- range list $secrets.internalCa $secrets.ca | compact }}
openssl req -x509 {{ $key }} -out tls.crt -days 3650 -subj /CN={{ trunc 64 . }} \
  -addext basicConstraints=critical,CA:TRUE -addext keyUsage=critical,keyCertSign -addext subjectKeyIdentifier=hash
strom fill-secret {{ . }} tls.crt tls.key
{{- end }}
{{- with $secrets.tls }}
{{- $subjects := include "strom.tls.subjects" $ | fromJson }}
mv tls.crt ca.crt && mv tls.key ca.key
cat > extensions <<'END'
basicConstraints=critical,CA:FALSE
keyUsage=critical,digitalSignature
extendedKeyUsage=serverAuth
subjectAltName=DNS:{{ join ",DNS:" $subjects.names }}{{ range $subjects.addresses }},IP:{{ . }}{{ end }}
END
openssl req -new {{ $key }} -out request -subj /CN={{ include "strom.fullname" $ }}
openssl x509 -req -in request -CA ca.crt -CAkey ca.key -set_serial 0x$(openssl rand -hex 16) -days 3650 -extfile extensions -out tls.crt
strom fill-secret --replace {{ . }} ca.crt tls.crt tls.key
{{- end }}
{{- end -}}
