# It has no rights in Kubernetes. A cloud's role for the backups can be bound to it.
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "strongroom.metadata" . | nindent 2 }}
  {{- with .Values.serviceAccount.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
automountServiceAccountToken: false
