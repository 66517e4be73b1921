{{/* The pod spec of a job that runs the CLI. Arguments: (dict "root" $ "name" "drain" "script" "strom …"). "passwords" true mounts the
passwords of all users. "offline" true is for scripts that do not connect to the cluster. "beforeSync" true adds the variables of the last
sync, and lets the pod start without the Secrets that the sync may create. "account" is a service account for a script that calls Kubernetes,
and gives it the folder /run/job. "certificates" are sources of a projected volume for /etc/strom-certificates. */}}
{{- define "strom.cli.spec" -}}
restartPolicy: Never
# The next upgrade or rollback deletes this job. It must then stop quickly.
terminationGracePeriodSeconds: 5
{{- with .account }}
serviceAccountName: {{ . }}
{{- end }}
automountServiceAccountToken: false
enableServiceLinks: false
securityContext:
  {{- include "strom.pod.security" .root | nindent 2 }}
{{- with .root.Values.imagePullSecrets }}
imagePullSecrets:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .root.Values.gateway.nodeSelector }}
nodeSelector:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .root.Values.gateway.tolerations }}
tolerations:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .root.Values.jobs.affinity }}
affinity:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .root.Values.jobs.priorityClassName }}
priorityClassName: {{ quote . }}
{{- end }}
containers:
  - name: {{ .name }}
    image: {{ include "strom.image" .root | quote }}
    imagePullPolicy: {{ .root.Values.image.pullPolicy }}
    resources:
      requests: { cpu: 50m, memory: 64Mi }
      limits: { cpu: "1", memory: 256Mi }
    securityContext:
      allowPrivilegeEscalation: false
      readOnlyRootFilesystem: true
      capabilities: { drop: [ALL] }
    {{- if .beforeSync }}
    envFrom:
      - configMapRef: { name: {{ include "strom.fullname" .root }}-last-sync, optional: true }
    {{- end }}
    {{- if or .beforeSync (not .offline) }}
    env:
    {{- end }}
      {{- if .beforeSync }}{{ include "strom.sync.env" .root | trim | nindent 6 }}{{ end }}
    {{- if not .offline }}
      - name: STROM_BOOTSTRAP_SERVERS
        value: {{ printf "%s.%s:9092" (include "strom.fullname" .root) (include "strom.domain" .root) | quote }}
      {{- with include "strom.login.env" . | trim }}{{ . | nindent 6 }}{{ end }}
    {{- end }}
    command: ["/bin/sh", "-ec"]
    args:
      - |
        {{- if not .offline }}{{ with include "strom.login.script" .root }}{{ . | nindent 8 }}{{ end }}{{ end }}
        {{- .script | nindent 8 }}
    {{- with include "strom.cli.mounts" . | trim }}
    volumeMounts:
      {{- . | nindent 6 }}
    {{- end }}
{{- with include "strom.cli.volumes" . | trim }}
volumes:
  {{- . | nindent 2 }}
{{- end }}
{{- end -}}

{{- define "strom.cli.mounts" -}}
{{- if not .offline }}{{ include "strom.login.mounts" . }}{{ end }}
{{- if .account }}
- { name: job, mountPath: /run/job }
- { name: service-account, mountPath: /var/run/secrets/kubernetes.io/serviceaccount, readOnly: true }
{{- end }}
{{- if .certificates }}
- { name: certificates, mountPath: /etc/strom-certificates, readOnly: true }
{{- end }}
{{- end -}}

{{- define "strom.cli.volumes" -}}
{{- if not .offline }}{{ include "strom.login.volumes" (merge (dict "keys" (list "tls.crt")) .) }}{{ end }}
{{- if .account }}
- name: job
  emptyDir: { medium: Memory, sizeLimit: 16Mi }
- name: service-account
  projected:
    defaultMode: 0440
    sources:
      - serviceAccountToken: { path: token, expirationSeconds: 3600 }
      - configMap: { name: kube-root-ca.crt, items: [{ key: ca.crt, path: ca.crt }] }
      - downwardAPI: { items: [{ path: namespace, fieldRef: { fieldPath: metadata.namespace } }] }
{{- end }}
{{- with .certificates }}
- name: certificates
  projected: { defaultMode: 0440, sources: {{ toJson . }} }
{{- end }}
{{- end -}}

{{/* The service account of a job, with rights for some objects. Arguments: (dict "root" $ "name" "strom-claims" "resource" "secrets"
"names" (list "a") "verbs" (list "get")). */}}
{{- define "strom.job.account" -}}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ .name }}
  labels:
    {{- include "strom.labels" .root | nindent 4 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ .name }}
  labels:
    {{- include "strom.labels" .root | nindent 4 }}
rules:
  - apiGroups: [""]
    resources: [{{ .resource }}]
    resourceNames: {{ toJson .names }}
    verbs: {{ toJson .verbs }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ .name }}
  labels:
    {{- include "strom.labels" .root | nindent 4 }}
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ .name }} }
subjects:
  - { kind: ServiceAccount, name: {{ .name }}, namespace: {{ .root.Release.Namespace | quote }} }
{{- end -}}

{{/* The labels and annotations of a job's pod. Arguments: (dict "root" $ "name" "drain"). Jobs do not inherit those of the gateways, which
may ask a service mesh for a sidecar that never exits. */}}
{{- define "strom.cli.metadata" -}}
labels:
  {{- include "strom.selector" .root | nindent 2 }}
  app.kubernetes.io/component: {{ .name }}
  {{- with .root.Values.jobs.podLabels }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
{{- with .root.Values.jobs.podAnnotations }}
annotations:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- end -}}

{{/* A job that runs as a Helm hook. Arguments: (dict "root" $ "hook" "pre-upgrade" "script" "strom …" "retries" 0). "name" defaults to the
name of the hook. Hooks with a lower "weight" run first. */}}
{{- define "strom.hook" -}}
{{- $name := .name | default .hook -}}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "strom.fullname" .root }}-{{ $name }}
  labels:
    {{- include "strom.labels" .root | nindent 4 }}
    app.kubernetes.io/component: {{ $name }}
  annotations:
    helm.sh/hook: {{ .hook }}
    {{- with .weight }}
    helm.sh/hook-weight: {{ quote . }}
    {{- end }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    # Supported since Helm 3.18. With older versions, kubectl logs shows the error.
    helm.sh/hook-output-log-policy: hook-failed
spec:
  backoffLimit: {{ .retries }}
  {{- /* Argo CD starts no other sync while a hook runs, and has no timeout by default. Only a drain may take long. */}}
  {{- if and (ne $name "before-scaling") (include "strom.without.lookup" .root) }}
  activeDeadlineSeconds: 900
  {{- end }}
  template:
    metadata:
      {{- include "strom.cli.metadata" (dict "root" .root "name" $name) | nindent 6 }}
    spec:
      {{- include "strom.cli.spec" (merge (dict "name" $name) .) | nindent 6 }}
{{- end -}}
