{{- include "strom.defaults" . -}}
{{- $full := include "strom.fullname" . -}}
{{- $tier := dict "root" . "tier" "gateway" "values" .Values.gateway -}}
{{- $selector := printf "%s\napp.kubernetes.io/component: gateway" (include "strom.selector" .) -}}
{{- $base := int .Values.gateway.brokerPortBase -}}
{{- $brokers := include "strom.replicas" (dict "root" . "tier" "broker") | int -}}
{{- $external := .Values.gateway.external | default dict -}}
{{- $protocol := include "strom.protocol" . -}}
{{- $secured := ne $protocol "PLAINTEXT" -}}
{{- $login := dict "root" . "keys" (list "tls.crt" "tls.key") -}}
{{- $distribution := include "strom.traffic.distribution" . -}}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $full }}-gateway
  labels:
    {{- include "strom.labels" . | nindent 4 }}
    app.kubernetes.io/component: gateway
  annotations:
    strom/replica-count: {{ int .Values.gateway.replicaCount | quote }}
    strom/security-protocol: {{ $protocol }}
spec:
  {{- /* Keeps the number of replicas that the autoscaler has set. It is left out if the chart is rendered without the cluster. */}}
  {{- if or (include "strom.live" $tier | fromJson) (not (dig "enabled" false (.Values.gateway.autoscaling | default dict))) }}
  replicas: {{ include "strom.replicas" $tier }}
  {{- end }}
  strategy:
    type: RollingUpdate
    # With hard anti-affinity, a new pod may need the node of an old one.
    rollingUpdate: { maxUnavailable: {{ eq .Values.gateway.podAntiAffinity "hard" | ternary 1 0 }}, maxSurge: 1 }
  selector:
    matchLabels:
      {{- $selector | nindent 6 }}
  template:
    metadata:
      labels:
        {{- $selector | nindent 8 }}
        {{- with .Values.gateway.podLabels }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      annotations:
        {{- include "strom.pod.annotations" $tier | nindent 8 }}
    spec:
      {{- include "strom.pod.spec" $tier | nindent 6 }}
      {{- with include "strom.init.containers" $tier | trim }}
      initContainers:
        {{- . | nindent 8 }}
      {{- end }}
      containers:
        - name: gateway
          {{- include "strom.container" $tier | nindent 10 }}
          {{- if $secured }}
          command: ["/bin/sh", "-ec"]
          args:
            - |
              {{- include "strom.gateway.script" . | nindent 14 }}
              exec strom gateway --properties /etc/strom/gateway.properties
          {{- else }}
          command: [strom, gateway, --properties, /etc/strom/gateway.properties]
          {{- end }}
          env:
            {{- include "strom.env" $tier | nindent 12 }}
            {{- include "strom.tier.env" $tier | trim | nindent 12 }}
          ports:
            - { name: kafka, containerPort: 9092 }
            - { name: admin, containerPort: 9644 }
            {{- if include "strom.schema.registry" . }}
            - { name: schema-registry, containerPort: 8081 }
            {{- end }}
          lifecycle:
            # New connections arrive until all nodes have removed the endpoint.
            preStop: { exec: { command: [sleep, "5"] } }
          volumeMounts:
            - { name: config, mountPath: /etc/strom, readOnly: true }
            - { name: tmp, mountPath: /tmp }
            {{- with include "strom.login.mounts" $login | trim }}{{ . | nindent 12 }}{{ end }}
            {{- with include "strom.internal.mounts" $tier | trim }}{{ . | nindent 12 }}{{ end }}
            {{- with include "strom.mirrors.mounts" . | trim }}{{ . | nindent 12 }}{{ end }}
            {{- with .Values.gateway.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
        {{- with .Values.gateway.sidecars }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      volumes:
        - name: config
          configMap: { name: {{ $full }} }
        - name: tmp
          emptyDir: {}
        {{- with include "strom.login.volumes" $login | trim }}{{ . | nindent 8 }}{{ end }}
        {{- with include "strom.internal.volumes" $tier | trim }}{{ . | nindent 8 }}{{ end }}
        {{- with include "strom.mirrors.volumes" . | trim }}{{ . | nindent 8 }}{{ end }}
        {{- with .Values.gateway.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
---
# Service for clients: bootstrap at port 9092, broker N at brokerPortBase + N.
apiVersion: v1
kind: Service
metadata:
  name: {{ $full }}
  labels:
    {{- include "strom.labels" . | nindent 4 }}
    app.kubernetes.io/component: gateway
  {{- with .Values.gateway.service.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.gateway.service.type }}
  {{- with $distribution }}{{ . | nindent 2 }}{{ end }}
  {{- if ne .Values.gateway.service.type "ClusterIP" }}
  externalTrafficPolicy: {{ include "strom.traffic.policy" (list . $full .Values.gateway.service.type) }}
  {{- end }}
  selector:
    {{- $selector | nindent 4 }}
  ports:
    - { name: kafka, port: 9092, targetPort: kafka }
    {{- if and (include "strom.schema.registry" .) (not (include "strom.schema.registry.host" .)) }}
    - { name: schema-registry, port: 8081, targetPort: schema-registry }
    {{- end }}
    {{- range $i := until $brokers }}
    {{- $id := add (int $.Values.broker.nodeIdBase) $i }}
    - { name: broker-{{ $id }}, port: {{ add $base $id }}, targetPort: {{ add $base $id }} }
    {{- end }}
---
# The admin servers of all gateways, for the console.
apiVersion: v1
kind: Service
metadata:
  name: {{ $full }}-admin
  labels:
    {{- include "strom.labels" . | nindent 4 }}
    app.kubernetes.io/component: gateway
spec:
  clusterIP: None
  # The admin port of a gateway that is not ready names the cause.
  publishNotReadyAddresses: true
  selector:
    {{- $selector | nindent 4 }}
  ports:
    - { name: admin, port: 9644, targetPort: admin }
{{- if $external.type }}
{{- $isRouted := eq $external.type "TLSRoute" }}
---
# Service for clients outside the cluster: bootstrap at external.port, broker N at external.port + 1 + N. A TLSRoute needs only the first port.
apiVersion: v1
kind: Service
metadata:
  name: {{ $full }}-external
  labels:
    {{- include "strom.labels" . | nindent 4 }}
    app.kubernetes.io/component: gateway
  {{- with $external.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ ternary "ClusterIP" $external.type $isRouted }}
  {{- with $distribution }}{{ . | nindent 2 }}{{ end }}
  {{- if not $isRouted }}
  externalTrafficPolicy: {{ include "strom.traffic.policy" (list . (printf "%s-external" $full) $external.type) }}
  {{- end }}
  selector:
    {{- $selector | nindent 4 }}
  ports:
    {{- $ports := dict "kafka" (int $external.port) }}
    {{- range $i := until (ternary 0 $brokers $isRouted) }}
    {{- $id := add (int $.Values.broker.nodeIdBase) $i }}
    {{- $_ := set $ports (printf "broker-%d" $id) (add (int $external.port) 1 $id) }}
    {{- end }}
    {{- range $name, $port := $ports }}
    - name: {{ $name }}
      port: {{ $port }}
      targetPort: {{ $port }}
      {{- if eq $external.type "NodePort" }}
      nodePort: {{ $port }}
      {{- end }}
    {{- end }}
{{- end }}
{{- if .Values.gateway.perBrokerServices }}
{{- range $i := until (include "strom.brokers.in.upgrade" . | int) }}
{{- $id := add (int $.Values.broker.nodeIdBase) $i }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $full }}-broker-id-{{ $id }}
  labels:
    {{- include "strom.labels" $ | nindent 4 }}
    app.kubernetes.io/component: gateway
spec:
  {{- with $distribution }}{{ . | nindent 2 }}{{ end }}
  selector:
    {{- $selector | nindent 4 }}
  ports:
    - { name: kafka, port: 9092, targetPort: {{ add $base $id }} }
    {{- if include "strom.schema.registry" $ }}
    - { name: schema-registry, port: 8081, targetPort: schema-registry }
    {{- end }}
{{- end }}
{{- end }}
