{{/* dwd.toml: the `config` value, merged with the settings that the pods' ports and mounts require. */}}
{{- define "dwd.settings" -}}
{{- $any := ternary "[::]" "0.0.0.0" .Values.ipv6 -}}
{{- $own := dict
  "node" (dict "region" .Values.region "data_dir" "/var/lib/dwd/data" "identity_dir" "/var/lib/dwd/identity")
  "listen" (dict "grpc" (printf "%s:7400" $any) "s3" (printf "%s:7480" $any) "admin" (printf "%s:7490" $any))
  "stop" (dict "notice_seconds" .Values.stop.noticeSeconds "drain_seconds" .Values.stop.drainSeconds)
  "kubernetes" (dict "stateful_set" (include "dwd.name" .))
-}}
{{- if ne .Values.tls.source "none" -}}
{{- $certificate := "/etc/dwd-tls/tls.crt" -}}
{{- $key := "/etc/dwd-tls/tls.key" -}}
{{- $_ := set $own "tls" (dict "s3_certificate" $certificate "s3_key" $key "admin_certificate" $certificate "admin_key" $key) -}}
{{- end -}}
{{- if (.Values.regions).enabled -}}
{{- $_ := set $own.listen "regions" (printf "%s:7410" $any) -}}
{{- end -}}
{{- if (.Values.postgres).enabled -}}
{{- $_ := set $own "postgres" (dict "enabled" true "listen" (printf "%s:7432" $any)) -}}
{{- with $own.tls -}}
{{- $_ := merge . (dict "postgres_certificate" .s3_certificate "postgres_key" .s3_key) -}}
{{- else -}}
{{- $_ := set $own.postgres "tls_proxy" true -}}
{{- end -}}
{{- end -}}
{{- range $section, $keys := $own -}}
{{- range $key, $_ := $keys -}}
{{- if hasKey (get $.Values.config $section | default dict) $key -}}
{{- fail (printf "config.%s.%s is set by the chart; see values.yaml for the value that controls it" $section $key) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- range $section, $keys := mergeOverwrite (deepCopy .Values.config) $own }}
[{{ $section }}]
{{- range $key, $value := $keys }}
{{ $key }} = {{ toRawJson $value }}
{{- end }}
{{ end -}}
{{- range .Values.devices }}
[[device]]
path = "/srv/{{ .name }}"
{{ end -}}
{{- end -}}
