{{- range $kind, $port := dict "kms" 8552 "kmip" 5696 }}
{{- $gateway := get $.Values $kind }}
{{- if $gateway.enabled }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "strongroom.name" $ }}-{{ $kind }}
  namespace: {{ $.Release.Namespace | quote }}
  labels:
    {{- include "strongroom.labels" $ | nindent 4 }}
    app.kubernetes.io/component: {{ $kind }}
  {{- with $gateway.serviceAnnotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ $gateway.serviceType }}
  selector:
    {{- include "strongroom.selector" $ | nindent 4 }}
  ports:
    - {name: {{ $kind }}, port: {{ $port }}, targetPort: {{ $kind }}}
{{- end }}
{{- end }}
