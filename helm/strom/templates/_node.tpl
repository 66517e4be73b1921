{{/* The StatefulSet and headless Service of controllers or brokers. Same arguments as "strom.pod.spec". */}}
{{- define "strom.node" -}}
{{- $full := include "strom.fullname" .root -}}
{{- $name := printf "%s-%s" $full .tier -}}
{{- $selector := printf "%s\napp.kubernetes.io/component: %s" (include "strom.selector" .root) .tier -}}
{{- $hasGateway := include "strom.broker.gateway" . -}}
{{- $login := dict "root" .root "keys" (list "tls.crt" "tls.key") -}}
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels:
    {{- include "strom.labels" .root | nindent 4 }}
    app.kubernetes.io/component: {{ .tier }}
spec:
  clusterIP: None
  # Nodes need each other's addresses before they are ready.
  publishNotReadyAddresses: true
  selector:
    {{- $selector | nindent 4 }}
  ports:
    - { name: grpc, port: 9190, targetPort: grpc }
    - { name: admin, port: 9644, targetPort: admin }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  annotations:
    strom/replica-count: {{ int .values.replicaCount | quote }}
    strom/internal-tls: {{ include "strom.internal.source" .root | quote }}
  labels:
    {{- include "strom.labels" .root | nindent 4 }}
    app.kubernetes.io/component: {{ .tier }}
spec:
  serviceName: {{ $name }}
  replicas: {{ include "strom.replicas" . }}
  # Start all pods at once, because a single node cannot become ready without a quorum.
  podManagementPolicy: Parallel
  updateStrategy: { type: RollingUpdate }
  persistentVolumeClaimRetentionPolicy: { whenDeleted: Retain, whenScaled: Retain }
  selector:
    matchLabels:
      {{- $selector | nindent 6 }}
  template:
    metadata:
      labels:
        {{- $selector | nindent 8 }}
        {{- if and $hasGateway .root.Values.networkPolicy.enabled }}
        strom/network-policy: broker-direct
        {{- end }}
        {{- with .values.podLabels }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      annotations:
        {{- include "strom.pod.annotations" . | nindent 8 }}
    spec:
      {{- include "strom.pod.spec" . | nindent 6 }}
      {{- with include "strom.init.containers" . | trim }}
      initContainers:
        {{- . | nindent 8 }}
      {{- end }}
      containers:
        - name: {{ .tier }}
          {{- include "strom.container" . | nindent 10 }}
          # The node id is nodeIdBase plus the pod's ordinal.
          {{- if $hasGateway }}
          command: ["/bin/sh", "-ec"]
          args:
            - |
              {{- include "strom.broker.gateway.script" . | nindent 14 }}
          {{- else }}
          command: ["/bin/sh", "-c"]
          args:
            - >-
              {{- if eq .tier "broker" }}
              case $POD_IP in *:*) POD_IP="[$POD_IP]";; esac;
              export STROM_GRPC_ADVERTISED="$POD_IP:9190";
              {{- end }}
              exec strom {{ .tier }} --properties /etc/strom/{{ .tier }}.properties
              --node-id $(( {{ int .values.nodeIdBase }} + ${POD_NAME##*-} ))
              {{- if and .root.Values.internalTls.enabled (eq .tier "broker") }}
              {{- range $kind, $suffix := dict "certificate" "crt" "key" "key" }}
              --set strom.grpc.tls.{{ $kind }}.file=/etc/strom-tls/broker-$(( {{ int $.values.nodeIdBase }} + ${POD_NAME##*-} )).{{ $suffix }}
              {{- end }}
              {{- end }}
          {{- end }}
          env:
            {{- include "strom.env" . | nindent 12 }}
            {{- include "strom.tier.env" . | trim | nindent 12 }}
          ports:
            - { name: grpc, containerPort: 9190 }
            - { name: admin, containerPort: 9644 }
            {{- if $hasGateway }}
            - { name: kafka, containerPort: 9092 }
            {{- if include "strom.schema.registry" .root }}
            - { name: schema-registry, containerPort: 8081 }
            {{- end }}
            {{- end }}
          volumeMounts:
            - { name: data, mountPath: /var/lib/strom }
            - { name: config, mountPath: /etc/strom, readOnly: true }
            - { name: tmp, mountPath: /tmp }
            {{- if $hasGateway }}
            {{- with include "strom.login.mounts" $login | trim }}{{ . | nindent 12 }}{{ end }}
            {{- end }}
            {{- with include "strom.internal.mounts" . | trim }}{{ . | nindent 12 }}{{ end }}
            {{- if eq .tier "broker" }}
            {{- with include "strom.mirrors.mounts" .root | trim }}{{ . | nindent 12 }}{{ end }}
            {{- end }}
            {{- with .values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
        {{- with include "strom.sidecars" . | trim }}
        {{- . | nindent 8 }}
        {{- end }}
      volumes:
        - name: config
          configMap: { name: {{ $full }} }
        - name: tmp
          emptyDir: {}
        {{- if $hasGateway }}
        {{- with include "strom.login.volumes" $login | trim }}{{ . | nindent 8 }}{{ end }}
        {{- end }}
        {{- with include "strom.internal.volumes" . | trim }}{{ . | nindent 8 }}{{ end }}
        {{- if eq .tier "broker" }}
        {{- with include "strom.mirrors.volumes" .root | trim }}{{ . | nindent 8 }}{{ end }}
        {{- end }}
        {{- with .values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
        labels:
          {{- $selector | nindent 10 }}
      {{- /* The API server adds these fields. With server-side apply, Argo CD reports them as a difference. */}}
      {{- if include "strom.without.lookup" .root }}
      apiVersion: v1
      kind: PersistentVolumeClaim
      {{- end }}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .values.persistence.storageClass }}
        storageClassName: {{ eq . "-" | ternary "" . | quote }}
        {{- end }}
        resources:
          requests: { storage: {{ .values.persistence.size }} }
{{- end -}}
