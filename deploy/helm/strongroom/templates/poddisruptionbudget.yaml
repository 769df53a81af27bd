apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "strongroom.metadata" . | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "strongroom.selector" . | nindent 6 }}
