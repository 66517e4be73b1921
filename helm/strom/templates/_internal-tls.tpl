{{/* Mutual TLS between the pods. /etc/strom-tls contains ca.crt, and the .crt and .key of controller, gateway or broker-ID. A broker
with a gateway uses broker-gateway-ID, so that running pods keep their certificate when broker.gateway.enabled changes. */}}

{{/* Source of the certificates. Empty if TLS between the pods is disabled. */}}
{{- define "strom.internal.source" -}}
{{- with .Values.internalTls -}}
{{- if .enabled -}}
{{- ternary "secret" (ternary "cert-manager" "chart" (not (empty .issuerRef))) (not (empty .existingSecret)) -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{/* Names of a tier's certificates, one per line. All pods of a StatefulSet have the same volumes, so a broker's pod has all of them.
.brokers overrides the number of brokers. */}}
{{- define "strom.internal.names" -}}
{{- if eq .tier "broker" }}
{{- range $i := until (.brokers | default (include "strom.replicas" .) | int) }}
broker-{{ if include "strom.broker.gateway" $ }}gateway-{{ end }}{{ add (int $.values.nodeIdBase) $i }}
{{- end }}
{{- else }}
{{ .tier }}
{{- end }}
{{- end -}}

{{/* "true" if the pod has the keys of other pods, or empty. Its main container then gets only a copy of its own files. */}}
{{- define "strom.internal.is.copied" -}}
{{- if and (eq .tier "broker") (has (include "strom.internal.source" .root) (list "secret" "cert-manager")) }}true{{ end -}}
{{- end -}}

{{- define "strom.internal.volumes" -}}
{{- $source := include "strom.internal.source" .root -}}
{{- $full := include "strom.fullname" .root -}}
{{- $names := include "strom.internal.names" . | trim | splitList "\n" -}}
{{- $volume := "tls" -}}
{{- if include "strom.internal.is.copied" . }}
{{- $volume = "all-certificates" }}
- name: tls
  emptyDir: { medium: Memory, sizeLimit: 4Mi }
{{- end }}
{{- if eq $source "secret" }}
- name: {{ $volume }}
  secret:
    secretName: {{ .root.Values.internalTls.existingSecret | quote }}
    # Only readable by the pod's group.
    defaultMode: 0440
    items:
      - { key: ca.crt, path: ca.crt }
      {{- range $names }}
      - { key: {{ . }}.crt, path: {{ . }}.crt }
      - { key: {{ . }}.key, path: {{ . }}.key }
      {{- end }}
{{- else if eq $source "cert-manager" }}
- name: {{ $volume }}
  projected:
    defaultMode: 0440
    sources:
      - secret: { name: {{ $full }}-internal-{{ first $names }}, items: [{ key: ca.crt, path: ca.crt }] }
      {{- range $names }}
      - secret:
          name: {{ $full }}-internal-{{ . }}
          items: [{ key: tls.crt, path: {{ . }}.crt }, { key: tls.key, path: {{ . }}.key }]
      {{- end }}
{{- else if eq $source "chart" }}
- name: tls
  emptyDir: { medium: Memory, sizeLimit: 1Mi }
- name: authority
  secret:
    secretName: {{ $full }}-internal-ca
    defaultMode: 0440
    # With these, the pod waits until the Secret has them.
    items: [{ key: tls.crt, path: tls.crt }, { key: tls.key, path: tls.key }]
{{- end }}
{{- end -}}

{{- define "strom.internal.mounts" -}}
{{- if .root.Values.internalTls.enabled }}
- { name: tls, mountPath: /etc/strom-tls, readOnly: true }
{{- end }}
{{- end -}}

{{/* The shared fields of the containers that provide a pod's certificate. The argument is the root. */}}
{{- define "strom.internal.container" -}}
image: {{ include "strom.image" . | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: { drop: [ALL] }
env:
  - name: POD_NAME
    valueFrom: { fieldRef: { fieldPath: metadata.name } }
command: ["/bin/sh", "-ec"]
{{- end -}}

{{/* A container that copies the broker's own files: once, or with .repeats until the pod stops. A mount with subPathExpr would be simpler,
but never gets renewed certificates. */}}
{{- define "strom.internal.copier" -}}
{{ include "strom.internal.container" .root }}
args:
  - |
    name=broker-{{ if include "strom.broker.gateway" . }}gateway-{{ end }}$(( {{ int .values.nodeIdBase }} + ${POD_NAME##*-} ))
    cd /etc/strom-tls
    copy() { for file in ca.crt $name.crt $name.key; do cp -f /run/certificates/$file new && mv -f new $file || return; done; }
    {{- if .repeats }}
    trap 'exit 0' TERM
    while sleep 10 & wait; do copy || :; done
    {{- else }}
    copy
    {{- end }}
# With limits, the pod still meets a ResourceQuota, and keeps the QoS class Guaranteed.
resources:
  requests: { cpu: 50m, memory: 32Mi }
  limits: { cpu: 50m, memory: 32Mi }
volumeMounts:
  - { name: tls, mountPath: /etc/strom-tls }
  - { name: all-certificates, mountPath: /run/certificates, readOnly: true }
{{- end -}}

{{/* The containers that run beside the main one of a controller or broker. */}}
{{- define "strom.sidecars" -}}
{{- if include "strom.internal.is.copied" . }}
- name: certificate-renewal
  {{- include "strom.internal.copier" (merge (dict "repeats" true) .) | nindent 2 }}
{{- end }}
{{- with .values.sidecars }}
{{ toYaml . }}
{{- end }}
{{- end -}}

{{/* Init containers. With the chart's own CA, an init container issues the pod's certificate. Only this container has access to the CA's
key. */}}
{{- define "strom.init.containers" -}}
{{- if include "strom.internal.is.copied" . }}
- name: certificate
  {{- include "strom.internal.copier" . | nindent 2 }}
{{- else if eq (include "strom.internal.source" .root) "chart" }}
- name: certificate
  {{- include "strom.internal.container" .root | nindent 2 }}
  args:
    - |
      name={{ .tier }} identity=strom://{{ .tier }}
      {{- if eq .tier "broker" }}
      id=$(( {{ int .values.nodeIdBase }} + ${POD_NAME##*-} ))
      {{- if include "strom.broker.gateway" . }}
      name=broker-gateway-$id identity=strom://broker/$id,URI:strom://gateway
      {{- else }}
      name=broker-$id identity=strom://broker/$id
      {{- end }}
      {{- end }}
      command -v openssl > /dev/null || { echo "this image has no openssl: set internalTls.existingSecret or internalTls.issuerRef"; exit 1; }
      umask 077
      cd /etc/strom-tls
      cp /run/authority/tls.crt ca.crt
      openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out $name.key
      cat > extensions <<END
      basicConstraints=critical,CA:FALSE
      keyUsage=critical,digitalSignature
      extendedKeyUsage=serverAuth,clientAuth
      subjectAltName=URI:$identity
      END
      openssl req -new -key $name.key -subj /CN=$name -out request
      openssl x509 -req -in request -CA ca.crt -CAkey /run/authority/tls.key -set_serial 0x$(openssl rand -hex 16) -days 3650 \
        -extfile extensions -out $name.crt
  volumeMounts:
    - { name: tls, mountPath: /etc/strom-tls }
    - { name: authority, mountPath: /run/authority, readOnly: true }
{{- end }}
{{- with .values.initContainers }}
{{ toYaml . }}
{{- end }}
{{- end -}}
