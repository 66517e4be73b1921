{{- include "strom.defaults" . -}}
{{- /* With tracking by label, Argo CD prunes claims once their StatefulSet is deleted. A claim template cannot change, so a job adds the
annotations that prevent this. */ -}}
{{- if include "strom.without.lookup" . }}
{{- $name := printf "%s-claims" (include "strom.fullname" .) }}
{{- $claims := list }}
{{- range include "strom.pod.names" (list . "broker" "controller") | fromJsonArray }}{{ $claims = append $claims (print "data-" .) }}{{ end }}
{{ include "strom.job.account" (dict "root" . "name" $name "resource" "persistentvolumeclaims" "names" $claims "verbs" (list "get" "patch")) }}
---
{{- /* An older image lacks the command, and a downgrade must not fail. */}}
{{- $script := printf "strom protect-claims --help > /dev/null || exit 0\nexec strom protect-claims %s" (join " " $claims) }}
{{ include "strom.hook" (dict "root" . "name" "claims" "hook" "post-install,post-upgrade" "weight" -1 "script" $script "retries" 5
  "offline" true "account" $name) }}
{{- end }}
