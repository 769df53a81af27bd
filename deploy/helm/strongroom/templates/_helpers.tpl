{{/* The name of the StatefulSet and its headless Service. Kubernetes adds 11 characters to it in a label of at most 63. */}}
{{- define "strongroom.name" -}}
{{- $name := ternary .Release.Name (printf "%s-strongroom" .Release.Name) (contains "strongroom" .Release.Name) -}}
{{- if not (regexMatch "^[a-z][a-z0-9-]{0,51}$" $name) -}}
{{- fail (printf "cannot name a Service %q: choose a release name of at most 41 letters, digits and hyphens, with a letter first" $name) -}}
{{- end -}}
{{- $name -}}
{{- end -}}

{{/* The headless Service's DNS name. A server's is POD.DOMAIN. */}}
{{- define "strongroom.domain" -}}
{{ include "strongroom.name" . }}.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end -}}

{{- define "strongroom.tokenSecret" -}}
{{ .Values.token.existingSecret | default (printf "%s-token" (include "strongroom.name" .)) }}
{{- end -}}

{{- define "strongroom.selector" -}}
app.kubernetes.io/name: strongroom
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{- define "strongroom.labels" -}}
{{ include "strongroom.selector" . }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ .Chart.Name }}-{{ .Chart.Version | replace "+" "_" }}
{{- end -}}

{{/* The metadata of an object that has the release's name. */}}
{{- define "strongroom.metadata" -}}
name: {{ include "strongroom.name" . }}
namespace: {{ .Release.Namespace | quote }}
labels:
  {{- include "strongroom.labels" . | nindent 2 }}
{{- end -}}

{{/* Mistakes that involve several values. The schema could refuse them too, but not say why. */}}
{{- define "strongroom.checkValues" -}}
{{- $s3 := .Values.backup.s3 -}}
{{- if and $s3.url .Values.backup.existingClaim -}}
{{- fail "backup.s3.url and backup.existingClaim are both set: choose one" -}}
{{- end -}}
{{- if and (not $s3.url) (or $s3.region $s3.endpoint $s3.existingSecret) -}}
{{- fail "backup.s3 has settings but no url, so no backup would go to S3: set backup.s3.url" -}}
{{- end -}}
{{- end -}}

{{/*
Refuses a rolling update that would stop a ready server while another is not ready. Kubernetes restarts the pods from the
highest number down, and waits only for those that it has restarted. It takes the context and the new pod's checksum.
*/}}
{{- define "strongroom.checkUpdate" -}}
{{- $root := index . 0 -}}
{{- $name := include "strongroom.name" $root -}}
{{- $running := lookup "apps/v1" "StatefulSet" $root.Release.Namespace $name -}}
{{- $isChanged := ne (dig "metadata" "annotations" "checksum/pod" "" $running) (index . 1) -}}
{{- if and $running $isChanged (eq $root.Values.updateStrategy "RollingUpdate") -}}
  {{- $unready := "" -}}
  {{- range until (min $running.spec.replicas $root.Values.replicas | int) -}}
    {{- $pod := printf "%s-%d" $name . -}}
    {{- $isReady := false -}}
    {{- range dig "status" "conditions" list (lookup "v1" "Pod" $root.Release.Namespace $pod) -}}
      {{- $isReady = or $isReady (and (eq .type "Ready") (eq .status "True")) -}}
    {{- end -}}
    {{- if not $isReady -}}
      {{- $unready = $pod -}}
    {{- else if $unready -}}
      {{- fail (printf "%s is not ready, so restarting %s could end the majority: repair it first, or set updateStrategy=OnDelete and delete the pods yourself" $unready $pod) -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- end -}}
