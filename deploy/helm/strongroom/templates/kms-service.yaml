{{- if .Values.kms.enabled -}}
apiVersion: v1
kind: Service
metadata:
  name: {{ include "strongroom.name" . }}-kms
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "strongroom.labels" . | nindent 4 }}
    app.kubernetes.io/component: kms
  {{- with .Values.kms.serviceAnnotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.kms.serviceType }}
  selector:
    {{- include "strongroom.selector" . | nindent 4 }}
  ports:
    - {name: kms, port: 8552, targetPort: kms}
{{- end }}
