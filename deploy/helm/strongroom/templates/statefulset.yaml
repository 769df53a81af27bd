{{- include "strongroom.checkValues" . -}}
{{- $pod := include "strongroom.pod" . -}}
{{- $checksum := fromYaml $pod | toJson | sha256sum -}}
{{- include "strongroom.checkUpdate" (list . $checksum) -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "strongroom.metadata" . | nindent 2 }}
  annotations:
    checksum/pod: {{ quote $checksum }}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ include "strongroom.name" . }}
  # A member is not ready without the others, so they can't start in order.
  podManagementPolicy: Parallel
  updateStrategy:
    type: {{ .Values.updateStrategy }}
  minReadySeconds: {{ .Values.minReadySeconds }}
  selector:
    matchLabels:
      {{- include "strongroom.selector" . | nindent 6 }}
  template:
    {{- $pod | nindent 4 }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.storage.size }}
