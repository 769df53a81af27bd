apiVersion: v1
kind: Service
metadata:
  {{- include "strongroom.metadata" . | nindent 2 }}
    app.kubernetes.io/component: servers
spec:
  clusterIP: None
  # Members must find one another before they are ready, and one without a majority still uses keys.
  publishNotReadyAddresses: true
  selector:
    {{- include "strongroom.selector" . | nindent 4 }}
  ports:
    - {name: clients, port: 2223, targetPort: clients}
    - {name: metrics, port: 9226, targetPort: metrics}
    {{- if .Values.kms.enabled }}
    - {name: kms-metrics, port: 8553, targetPort: kms-metrics}
    {{- end }}
    {{- if .Values.kmip.enabled }}
    - {name: kmip-metrics, port: 8555, targetPort: kmip-metrics}
    {{- end }}
