{{/* Tiered storage, backups and restores. With --reuse-values, values from an older chart may not have these sections. */}}

{{/* Converts a duration such as 7d to milliseconds. */}}
{{- define "strom.millis" -}}
{{- $units := dict "s" 1000 "m" 60000 "h" 3600000 "d" 86400000 -}}
{{- mul (regexFind "^[0-9]+" . | int64) (get $units (regexFind "[a-z]$" .)) -}}
{{- end -}}

{{/* Settings of controllers and brokers. Arguments: (dict "root" $ "tier" "broker"). */}}
{{- define "strom.object.store.config" -}}
{{- $store := .root.Values.objectStore | default dict -}}
{{- $backup := .root.Values.backup | default dict -}}
{{- $restore := .root.Values.restore | default dict -}}
{{- if $backup.enabled }}
strom.backup.enable: true
strom.backup.interval.ms: {{ include "strom.millis" ($backup.interval | default "10s") }}
strom.backup.retention.ms: {{ include "strom.millis" ($backup.retention | default "7d") }}
{{- end }}
{{- with $restore.from }}
strom.restore.from: {{ . | quote }}
{{- end }}
{{- if eq .tier "broker" }}
{{- with $store.url }}
strom.object.store.url: {{ . | quote }}
{{- end }}
{{- with $store.options }}
strom.object.store.options: {{ join "," . | quote }}
{{- end }}
{{- with $restore.time }}
strom.restore.time: {{ . | quote }}
{{- end }}
{{- if $restore.allowMissing }}
strom.restore.allow.missing: true
{{- end }}
{{- if $restore.allowOutdated }}
strom.restore.allow.outdated: true
{{- end }}
{{- if $restore.from }}
strom.restore.brokers: {{ int .root.Values.broker.replicaCount }}
{{- end }}
{{- end }}
{{- end -}}
