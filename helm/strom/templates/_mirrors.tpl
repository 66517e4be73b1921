{{/* The Secrets of mirrors. Brokers copy with them, and `strom mirror plan` and `check` read them in the gateways. The mounts have no
subPath, so Kubernetes updates the files. The Secrets are optional, so pods still start after a migration has ended. */}}

{{- define "strom.mirrors.mounts" -}}
{{- with .Values.mirrors }}
- { name: mirrors, mountPath: /etc/strom/mirrors, readOnly: true }
{{- range $name, $_ := . }}
- { name: mirror-{{ $name }}, mountPath: /etc/strom-mirrors/{{ $name }}, readOnly: true }
{{- end }}
{{- end }}
{{- end -}}

{{/* Each Secret also has its own folder, because several of them can have the same key, such as ca.crt. */}}
{{- define "strom.mirrors.volumes" -}}
{{- with .Values.mirrors }}
- name: mirrors
  projected:
    defaultMode: 0440
    sources:
      {{- range $name, $mirror := . }}
      - secret: { name: {{ $mirror.existingSecret | quote }}, optional: true, items: [{ key: {{ $name }}.properties, path: {{ $name }}.properties }] }
      {{- end }}
{{- range $name, $mirror := . }}
- name: mirror-{{ $name }}
  secret: { secretName: {{ $mirror.existingSecret | quote }}, optional: true, defaultMode: 0440 }
{{- end }}
{{- end }}
{{- end -}}
