{{/* The script of the job that creates and removes users and ACLs. files/access.sh has its functions. */}}

{{/* "true" if the job records what it creates, or empty. With 0.4, each `--set` of a list added to the earlier ones. */}}
{{- define "strom.access.is.recorded" -}}
{{- $value := .Values.sasl.recordAccess -}}
{{- $record := dig "data" "access" "" (lookup "v1" "Secret" .Release.Namespace (printf "%s-cluster" (include "strom.fullname" .))) -}}
{{- if kindIs "bool" $value | ternary $value (or $record (not (include "strom.has.old.defaults" .))) }}true{{ end -}}
{{- end -}}

{{/* The ACLs of the values as JSON. The job stops at a refused one, so the lines that only deny come first, and those that only allow
come last. */}}
{{- define "strom.access.acls" -}}
{{- $denying := list -}}
{{- $mixed := list -}}
{{- $allowing := list -}}
{{- range .Values.authorization.enabled | ternary .Values.authorization.acls list -}}
{{- if not (contains "--deny-principal" .) -}}
{{- $allowing = append $allowing . -}}
{{- else if contains "--allow-principal" . -}}
{{- $mixed = append $mixed . -}}
{{- else -}}
{{- $denying = append $denying . -}}
{{- end -}}
{{- end -}}
{{- concat $denying $mixed $allowing | default list | toJson -}}
{{- end -}}

{{/* Arguments: (dict "root" $ "known" (list "admin" "alice") "account" "strom-access"). "known" are the users that have a generated password
before this upgrade. Without "account", the job keeps no record. */}}
{{- define "strom.access.script" -}}
{{- $users := .root.Values.sasl.users -}}
{{- $secret := printf "%s-cluster" (include "strom.fullname" .root) -}}
{{ .root.Files.Get "files/access.sh" }}
each_acl() {
  :
  {{- range include "strom.access.acls" .root | fromJsonArray }}
  "$@" {{ . }}
  {{- end }}
}
until strom broker list > /dev/null; do
  echo "Waiting for the gateways. If the password of admin has changed, restart them"
  sleep 2
done
{{- if .account }}
read_record {{ $secret }}
{{- end }}
{{- /* Also without a record, the generated passwords show which users the job has created. A user may be gone already. */}}
{{- range without .known "admin" | sortAlpha }}
{{- if not (has . $users) }}
strom user remove {{ . }} --yes || strom user list > /dev/null
{{- end }}
{{- end }}
record_wanted {{ join " " $users }}
{{- range $users }}
strom user add {{ . }} --password-file /etc/strom-passwords/{{ . }}
{{- end }}
remove_unwanted user
{{- if .root.Values.authorization.enabled }}
{{- /* In this order, no client gets a right that neither the old nor the new values grant. */}}
each_acl strom acl add
remove_unwanted --allow
remove_unwanted --deny
{{- end }}
{{- end -}}
