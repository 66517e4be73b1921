{{- include "strom.defaults" . -}}
{{- /* Removes the operator's finalizers after an uninstall. Before it, the operator would add them again. The operator's rights are gone
by then, so the job brings its own. It has no login for the cluster, and cannot delete a topic or user. It needs Helm, because
`kubectl apply` would run it at once. */ -}}
{{- if and (include "strom.operator.resources" .) (not (include "strom.without.lookup" .)) }}
{{- $name := printf "%s-finalizers" (include "strom.fullname" .) }}
{{- $role := printf "%s-%s" $name .Release.Namespace }}
{{- $namespace := .Values.resources.namespace | default .Release.Namespace }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}
  {{- include "strom.finalizers.metadata" . | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $role }}
  namespace: {{ $namespace | quote }}
  {{- include "strom.finalizers.metadata" . | nindent 2 }}
rules:
  - { apiGroups: [kafka.strimzi.io], resources: [kafkatopics, kafkausers], verbs: [list, patch] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $role }}
  namespace: {{ $namespace | quote }}
  {{- include "strom.finalizers.metadata" . | nindent 2 }}
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $role }} }
subjects:
  - { kind: ServiceAccount, name: {{ $name }}, namespace: {{ .Release.Namespace | quote }} }
---
{{- /* An older image lacks the command, and the uninstall must not fail. */}}
{{- $script := printf "strom remove-finalizers --help > /dev/null || exit 0\nexec strom remove-finalizers --cluster=%s --namespace=%s"
  (include "strom.resources.cluster" . | squote) (squote $namespace) }}
{{ include "strom.hook" (dict "root" . "name" "finalizers" "hook" "post-delete" "script" $script "retries" 5 "offline" true "account" $name) }}
{{- end }}
