{{- include "strom.defaults" . -}}
{{- /* With --reuse-values, values from an older chart may not have this section. */ -}}
{{- with .Values.console }}
{{- if .enabled }}
{{- $full := printf "%s-console" (include "strom.fullname" $) -}}
{{- $selector := printf "%s\napp.kubernetes.io/component: console" (include "strom.selector" $) -}}
{{- $protocol := include "strom.protocol" $ -}}
{{- $tier := dict "root" $ "tier" "console" "values" . -}}
{{- $login := dict "root" $ "keys" (list "tls.crt") -}}
{{- $oidc := .oidc | default dict -}}
{{- $tlsSecret := dig "existingSecret" "" (.tls | default dict) -}}
{{- $needsBrokers := or (include "strom.zones" $) (include "strom.broker.gateway" (dict "root" $ "tier" "broker")) -}}
{{- if and $oidc.issuer (not (and $oidc.clientId $oidc.redirectUrl)) -}}
{{- fail "console.oidc.issuer needs console.oidc.clientId and console.oidc.redirectUrl" -}}
{{- end -}}
{{- if and .historyUser (not (hasPrefix "SASL" $protocol)) -}}
{{- fail "console.historyUser needs sasl.enabled: without logins, the console always records traffic and lag" -}}
{{- end -}}
{{- if and (not .clusters) (hasKey (.config | default dict) "bootstrap.servers") -}}
{{- fail "remove bootstrap.servers from console.config: it would have no effect, because the chart sets it itself. Use console.clusters for other clusters" -}}
{{- end -}}
{{- /* If there are other clusters, this one needs a name, too. */ -}}
{{- $own := empty .clusters | ternary "--command-config=" (printf "--cluster=%s=" (include "strom.fullname" $)) -}}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $full }}
  labels:
    {{- include "strom.labels" $ | nindent 4 }}
    app.kubernetes.io/component: console
spec:
  # A single replica, because sessions and drains are in its memory.
  replicas: 1
  selector:
    matchLabels:
      {{- $selector | nindent 6 }}
  template:
    metadata:
      labels:
        {{- $selector | nindent 8 }}
        {{- with .podLabels }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      annotations:
        {{- $others := print (toJson .oidc) (toJson .clusters) }}
        {{- $escapes := and (kindIs "bool" $.Values.configEscapes) (contains `\\` $others) | ternary (toString $.Values.configEscapes) "" }}
        checksum/config: {{ print (include "strom.console.properties" $) $others $escapes | sha256sum }}
        {{- with .podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      {{- include "strom.pod.spec" $tier | nindent 6 }}
      containers:
        - name: console
          {{- include "strom.container" $tier | nindent 10 }}
          {{- if or (hasSuffix "SSL" $protocol) .historyUser }}
          command:
            - /bin/sh
            - -ec
            - |
              cp /etc/strom/console.properties /run/strom/client.properties
              {{- include "strom.trust.script" $ | nindent 14 }}
              {{- with .historyUser }}
              umask 077
              password=$(printf %s "$HISTORY_PASSWORD" | {{ include "strom.password.escape" $ }})
              cat /run/strom/client.properties - > /run/strom/history.properties <<END
              sasl.mechanism=SCRAM-SHA-512
              sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username="{{ . }}" password="$password";
              END
              set -- --history-config=/run/strom/history.properties "$@"
              {{- end }}
              exec strom console {{ $own }}/run/strom/client.properties "$@"
            - console
          {{- else }}
          command: [strom, console, {{ $own }}/etc/strom/console.properties]
          {{- end }}
          args:
            - --listen=[::]:8080
            {{- if $tlsSecret }}
            - --tls-certificate=/etc/strom-console-tls/tls.crt
            - --tls-key=/etc/strom-console-tls/tls.key
            {{- end }}
            {{- if not .clusters }}
            - --bootstrap-server={{ include "strom.console.bootstrap" $ }}
            {{- end }}
            {{- range $name, $properties := .clusters }}
            - --cluster={{ $name }}={{ $properties.existingSecret | empty | ternary (printf "/etc/strom/cluster-%s.properties" $name) (printf "/etc/strom-clusters/%s/client.properties" $name) }}
            {{- end }}
            {{- if $oidc.issuer }}
            - --oidc-config=/etc/strom/oidc.properties
            {{- end }}
            {{- if ne (toString .allowChanges) "auto" }}
            - --allow-changes={{ .allowChanges }}
            {{- end }}
            {{- range concat (list $full (printf "%s.%s" $full $.Release.Namespace) (printf "%s.%s" $full (include "strom.domain" $))) .hostNames }}
            - --host-name={{ . }}
            {{- end }}
            {{- range .masks }}
            - {{ printf "--mask=%s" . | quote }}
            {{- end }}
          env:
            # The page with the connected clients needs the reports of all gateways. The traffic between racks also needs the brokers.
            {{- $brokers := $needsBrokers | empty | ternary "" (printf ",%s-brokers.%s:9644" $full (include "strom.domain" $)) }}
            - { name: STROM_ADMIN, value: "{{ include "strom.fullname" $ }}-admin.{{ include "strom.domain" $ }}:9644{{ $brokers }}" }
            {{- with dig "existingSecret" "" ($.Values.metrics | default dict) }}
            - name: STROM_ADMIN_TOKEN
              valueFrom: { secretKeyRef: { name: {{ quote . }}, key: token } }
            {{- end }}
            {{- with .historyUser }}
            - name: HISTORY_PASSWORD
              valueFrom: { secretKeyRef: { name: {{ include "strom.passwords.secret" $ | quote }}, key: {{ quote . }} } }
            {{- end }}
            {{- with $oidc.existingSecret }}
            - name: STROM_OIDC_CLIENT_SECRET
              valueFrom: { secretKeyRef: { name: {{ quote . }}, key: client-secret } }
            {{- end }}
            {{- with .extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            - { name: http, containerPort: 8080 }
          volumeMounts:
            - { name: config, mountPath: /etc/strom, readOnly: true }
            - { name: tmp, mountPath: /tmp }
            {{- if $tlsSecret }}
            - { name: console-tls, mountPath: /etc/strom-console-tls, readOnly: true }
            {{- end }}
            {{- with include "strom.login.mounts" $login | trim }}{{ . | nindent 12 }}{{ end }}
            {{- range $name, $properties := .clusters }}
            {{- if $properties.existingSecret }}
            - { name: cluster-{{ $name }}, mountPath: /etc/strom-clusters/{{ $name }}, readOnly: true }
            {{- end }}
            {{- end }}
      volumes:
        - name: config
          configMap: { name: {{ include "strom.fullname" $ }} }
        - name: tmp
          emptyDir: {}
        {{- with $tlsSecret }}
        - name: console-tls
          secret: { secretName: {{ quote . }}, defaultMode: 0440 }
        {{- end }}
        {{- with include "strom.login.volumes" $login | trim }}{{ . | nindent 8 }}{{ end }}
        {{- range $name, $properties := .clusters }}
        {{- with $properties.existingSecret }}
        - name: cluster-{{ $name }}
          secret: { secretName: {{ quote . }}, defaultMode: 0440 }
        {{- end }}
        {{- end }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $full }}
  labels:
    {{- include "strom.labels" $ | nindent 4 }}
    app.kubernetes.io/component: console
spec:
  selector:
    {{- $selector | nindent 4 }}
  ports:
    - { name: http, port: 8080, targetPort: http{{ if $tlsSecret }}, appProtocol: https{{ end }} }
{{- if $needsBrokers }}
---
# The admin servers of ready brokers. The brokers' own Service also lists pods that are down, which would delay the console.
apiVersion: v1
kind: Service
metadata:
  name: {{ $full }}-brokers
  labels:
    {{- include "strom.labels" $ | nindent 4 }}
    app.kubernetes.io/component: console
spec:
  clusterIP: None
  selector:
    {{- include "strom.selector" $ | nindent 4 }}
    app.kubernetes.io/component: broker
  ports:
    - { name: admin, port: 9644, targetPort: admin }
{{- end }}
{{- end }}
{{- end }}
