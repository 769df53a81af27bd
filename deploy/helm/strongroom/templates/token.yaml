{{- if not .Values.token.existingSecret -}}
{{- $name := include "strongroom.tokenSecret" . -}}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "strongroom.labels" . | nindent 4 }}
data:
  # Running servers have read it, so an upgrade keeps it.
  token: {{ lookup "v1" "Secret" .Release.Namespace $name | dig "data" "token" (randAlphaNum 43 | b64enc) | quote }}
{{- end }}
