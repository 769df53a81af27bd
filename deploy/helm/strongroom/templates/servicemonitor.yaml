{{- if .Values.serviceMonitor.enabled -}}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "strongroom.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- merge (include "strongroom.labels" . | fromYaml) .Values.serviceMonitor.labels | toYaml | nindent 4 }}
spec:
  selector:
    matchLabels:
      {{- include "strongroom.selector" . | nindent 6 }}
      app.kubernetes.io/component: servers
  endpoints:
    - port: metrics
      interval: {{ .Values.serviceMonitor.interval }}
      # The alert rules expect this job.
      relabelings: [{action: replace, targetLabel: job, replacement: strongroom}]
    {{- range $kind := list "kms" "kmip" }}
    {{- if (get $.Values $kind).enabled }}
    - port: {{ $kind }}-metrics
      interval: {{ $.Values.serviceMonitor.interval }}
      relabelings: [{action: replace, targetLabel: job, replacement: strongroom-{{ $kind }}}]
    {{- end }}
    {{- end }}
{{- end }}
