{{/* Shared parts of the pods. Arguments: (dict "root" $ "tier" "broker" "values" .Values.broker). */}}

{{/* Merges a list of configurations into JSON. Later ones take precedence. Helm's merge would treat false, 0 and "" as missing. Large
integers of --set become strings, because fromJson would round them. */}}
{{- define "strom.config.merge" -}}
{{- $config := dict -}}
{{- range . -}}
{{- range $key, $value := . -}}
{{- $isLarge := and (kindIs "int64" $value) (gt (len (toString $value)) 15) -}}
{{- $_ := set $config $key (ternary (toString $value) $value $isLarge) -}}
{{- end -}}
{{- end -}}
{{- toJson $config -}}
{{- end -}}

{{/* All keys as JSON, each with the tiers that read it. The argument is the root. */}}
{{- define "strom.keys" -}}
{{- $keys := dict -}}
{{- range .Files.Get "keys.txt" | trim | splitList "\n" -}}
{{- $words := splitList " " . -}}
{{- $_ := set $keys (first $words) (rest $words) -}}
{{- end -}}
{{- toJson $keys -}}
{{- end -}}

{{/* The settings in the config of other tiers that this tier reads, as JSON. Paths, variables and the settings of TLS and SASL stay
where they are, because they need the files of those pods. A broker with a gateway keeps the settings of its gateway. */}}
{{- define "strom.config.passed" -}}
{{- $keys := include "strom.keys" .root | fromJson -}}
{{- $passed := dict -}}
{{- range $from := without (list "gateway" "controller" "broker") .tier -}}
{{- $hasGateway := include "strom.broker.gateway" (dict "root" $.root "tier" $from) -}}
{{- range $key, $value := (index $.root.Values $from).config -}}
{{- $words := get $keys $key | default list -}}
{{- $isBound := without $words "controller" "broker" "gateway" (printf "only-from-%s" $from) -}}
{{- $isLocal := or (regexMatch "^(/|file:)|[$][{]" (toString $value)) (regexMatch "^(ssl|sasl)[.]" $key) -}}
{{- $isOfOwnGateway := and $hasGateway (eq (join "" $words) "gateway") -}}
{{- if and (has $.tier $words) (not (or $isBound $isLocal $isOfOwnGateway)) }}{{ $_ := set $passed $key $value }}{{ end -}}
{{- end -}}
{{- end -}}
{{- include "strom.config.merge" (list $passed) -}}
{{- end -}}

{{/* The settings of a tier, as JSON. Precedence: the tier's config, gateway.config in a broker with a gateway, what it reads from the
config of other tiers, the config of all nodes, then settings from other values such as sasl and backup. */}}
{{- define "strom.config.settings" -}}
{{- $others := eq .tier "gateway" | ternary (include "strom.security.config" .root) (include "strom.object.store.config" .) | fromYaml -}}
{{- if and (eq .tier "gateway") (include "strom.zones" .root) -}}
{{- $_ := set $others "strom.fetch.from.own.rack" true -}}
{{- end -}}
{{- /* YAML reads an unquoted off as false. */ -}}
{{- if has .root.Values.broker.balancer (list "repair" "full") -}}
{{- $_ := set $others "strom.balancer.mode" .root.Values.broker.balancer -}}
{{- end -}}
{{- $gateway := include "strom.broker.gateway" . | empty | ternary dict .root.Values.gateway.config -}}
{{- $passed := include "strom.config.passed" . | fromJson -}}
{{- include "strom.config.merge" (list $others .root.Values.config $passed $gateway (index .root.Values .tier).config) -}}
{{- end -}}

{{- define "strom.config" -}}
{{- include "strom.properties" (list .root (include "strom.config.settings" . | fromJson)) -}}
{{- end -}}

{{- define "strom.pod.annotations" -}}
checksum/config: {{ include "strom.config" . | sha256sum }}
{{- if include "strom.broker.gateway" . }}
checksum/gateway-config: {{ include "strom.config" (dict "root" .root "tier" "gateway" "values" .root.Values.gateway) | sha256sum }}
{{- end }}
{{- with .values.podAnnotations }}
{{ toYaml . }}
{{- end }}
{{- end -}}

{{/* "true" if OpenShift assigns the pods' user and group ids, or empty. If pods already run with the chart's ids, an administrator has
allowed that, and they keep the ids that own their files. The argument is the root. */}}
{{- define "strom.openshift" -}}
{{- if kindIs "bool" .Values.openShift -}}
{{- if .Values.openShift }}true{{ end -}}
{{- else if .Capabilities.APIVersions.Has "security.openshift.io/v1" -}}
{{- $live := include "strom.live" (dict "root" . "tier" "controller") | fromJson -}}
{{- $user := dig "spec" "template" "spec" "securityContext" "runAsUser" 0 $live -}}
{{- if not (and (eq (int $user) 10001) (dig "status" "replicas" 0 $live)) }}true{{ end -}}
{{- end -}}
{{- end -}}

{{/* The security context of all pods, including those of jobs. The argument is the root. */}}
{{- define "strom.pod.security" -}}
{{- $context := dict "runAsNonRoot" true "fsGroupChangePolicy" "OnRootMismatch" "seccompProfile" (dict "type" "RuntimeDefault") -}}
{{- $ids := include "strom.openshift" . | empty | ternary (dict "runAsUser" 10001 "runAsGroup" 10001 "fsGroup" 10001) dict -}}
{{- include "strom.config.merge" (list $context $ids .Values.podSecurityContext) | fromJson | toYaml -}}
{{- end -}}

{{- define "strom.pod.spec" -}}
serviceAccountName: {{ include "strom.fullname" .root }}-{{ .tier }}
automountServiceAccountToken: false
# Otherwise, Kubernetes adds variables such as STROM_BROKER_PORT, which would be read as configuration.
enableServiceLinks: false
terminationGracePeriodSeconds: {{ .values.terminationGracePeriodSeconds }}
securityContext:
  {{- include "strom.pod.security" .root | nindent 2 }}
{{- with .root.Values.imagePullSecrets }}
imagePullSecrets:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .values.nodeSelector }}
nodeSelector:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .values.tolerations }}
tolerations:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .values.priorityClassName }}
priorityClassName: {{ quote . }}
{{- end }}
{{- $labels := printf "%s\napp.kubernetes.io/component: %s" (include "strom.selector" .root) .tier }}
topologySpreadConstraints:
{{- if .values.topologySpreadConstraints }}
  {{- toYaml .values.topologySpreadConstraints | nindent 2 }}
{{- else }}
  - topologyKey: topology.kubernetes.io/zone
    maxSkew: 1
    {{- if and (.root.Values.zones).enforced (has .tier (list "broker" "controller")) }}
    whenUnsatisfiable: DoNotSchedule
    {{- else }}
    whenUnsatisfiable: ScheduleAnyway
    {{- end }}
    {{- if and (eq .tier "gateway") (include "strom.zones" .root) }}
    # Do not count the pods that a rolling update replaces, or it could leave a zone without a gateway.
    matchLabelKeys: [pod-template-hash]
    {{- end }}
    labelSelector:
      matchLabels:
        {{- $labels | nindent 8 }}
{{- end }}
{{- if .values.affinity }}
affinity:
  {{- toYaml .values.affinity | nindent 2 }}
{{- else if eq .values.podAntiAffinity "hard" }}
affinity:
  podAntiAffinity:
    requiredDuringSchedulingIgnoredDuringExecution:
      - topologyKey: kubernetes.io/hostname
        labelSelector:
          matchLabels:
            {{- $labels | nindent 12 }}
{{- else if eq .values.podAntiAffinity "soft" }}
affinity:
  podAntiAffinity:
    preferredDuringSchedulingIgnoredDuringExecution:
      - weight: 100
        podAffinityTerm:
          topologyKey: kubernetes.io/hostname
          labelSelector:
            matchLabels:
              {{- $labels | nindent 14 }}
{{- end }}
{{- end -}}

{{- define "strom.container" -}}
image: {{ include "strom.image" .root | quote }}
imagePullPolicy: {{ .root.Values.image.pullPolicy }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: { drop: [ALL] }
{{- $sources := .values.extraEnvFrom | default list }}
{{- $credentials := dig "existingSecret" "" (.root.Values.objectStore | default dict) }}
{{- if and $credentials (eq .tier "broker") }}
{{- $sources = append $sources (dict "secretRef" (dict "name" $credentials)) }}
{{- end }}
{{- with $sources }}
envFrom:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .values.resources }}
resources:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- if eq .tier "console" }}
readinessProbe:
  httpGet: { path: /, port: http{{ if dig "existingSecret" "" (.values.tls | default dict) }}, scheme: HTTPS{{ end }} }
  periodSeconds: 3
  timeoutSeconds: 3
{{- else if ne .tier "operator" }}
# Log recovery after a crash can take long.
startupProbe:
  httpGet: { path: /startupz, port: admin }
  periodSeconds: 2
  failureThreshold: {{ ternary 900 150 (eq .tier "broker") }}
livenessProbe:
  httpGet: { path: /livez, port: admin }
  periodSeconds: 10
  timeoutSeconds: 5
  failureThreshold: 6
readinessProbe:
  httpGet: { path: /readyz, port: admin }
  {{- if eq .tier "controller" }}
  periodSeconds: 3
  {{- else }}
  # A gateway that has lost the cluster closes its ports, so Services must drop it soon.
  periodSeconds: 1
  failureThreshold: 2
  {{- end }}
  timeoutSeconds: 3
{{- end }}
{{- end -}}

{{- define "strom.env" -}}
- name: POD_NAME
  valueFrom: { fieldRef: { fieldPath: metadata.name } }
- name: STROM_CLUSTER_ID
  valueFrom: { secretKeyRef: { name: {{ include "strom.fullname" .root }}-cluster, key: cluster-id } }
- name: STROM_CONTROLLER_BOOTSTRAP
  value: {{ include "strom.controllers" .root | quote }}
- name: STROM_ADMIN_LISTENER
  value: "[::]:9644"
{{- with dig "existingSecret" "" (.root.Values.metrics | default dict) }}
- name: STROM_ADMIN_TOKEN
  valueFrom: { secretKeyRef: { name: {{ quote . }}, key: token } }
{{- end }}
# The rest of the grace period is for the preStop hook and for flushing topics with strom.durability=page_cache.
- name: STROM_SHUTDOWN_TIMEOUT_MS
  value: {{ mul (sub (int .values.terminationGracePeriodSeconds) 10) 1000 | quote }}
{{- if .root.Values.internalTls.enabled }}
- name: STROM_GRPC_SECURITY_PROTOCOL
  value: SSL
- name: STROM_GRPC_TLS_CA_FILE
  value: /etc/strom-tls/ca.crt
{{- if ne .tier "broker" }}
- name: STROM_GRPC_TLS_CERTIFICATE_FILE
  value: /etc/strom-tls/{{ .tier }}.crt
- name: STROM_GRPC_TLS_KEY_FILE
  value: /etc/strom-tls/{{ .tier }}.key
{{- end }}
{{- else }}
- name: STROM_GRPC_SECURITY_PROTOCOL
  value: PLAINTEXT
{{- end }}
{{- with .values.extraEnv }}
{{ toYaml . }}
{{- end }}
{{- end -}}

{{/* The rules of a network policy that all three tiers have. The argument is the root. */}}
{{- define "strom.ingress" -}}
# The pods of this release.
- from:
    - podSelector:
        matchLabels:
          {{- include "strom.selector" . | nindent 10 }}
{{- with .Values.networkPolicy.metricsFrom }}
- from:
    {{- toYaml . | nindent 4 }}
  ports:
    - { port: admin, protocol: TCP }
{{- end }}
{{- end -}}
