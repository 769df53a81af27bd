{{- $policy := .Values.networkPolicy -}}
{{- if $policy.enabled -}}
{{- $servers := dict "matchLabels" (include "strongroom.selector" . | fromYaml) | toJson -}}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "strongroom.metadata" . | nindent 2 }}
spec:
  podSelector: {{ $servers }}
  policyTypes: [Ingress, Egress]
  # A rule with an empty `from` would admit everybody, so it is left out.
  ingress:
    - from:
        - podSelector: {{ $servers }}
      ports: [{port: 2223}, {port: 2225}]
    {{- with $policy.clients }}
    - from: {{ toJson . }}
      ports: [{port: 2223}, {port: 8552}, {port: 5696}]
    {{- end }}
    {{- with $policy.monitoring }}
    - from: {{ toJson . }}
      ports: [{port: 9226}, {port: 8553}, {port: 8555}]
    {{- end }}
    {{- with $policy.owners }}
    - from: {{ toJson . }}
      ports: [{port: 2223}, {port: 2226}]
    {{- end }}
  egress:
    - to:
        - podSelector: {{ $servers }}
      ports: [{port: 2223}, {port: 2225}]
    # The resolver may be a pod, or run on the node.
    - ports: [{port: 53, protocol: UDP}, {port: 53, protocol: TCP}]
    # A policy sees the pod's port, not the Service's, and OpenShift's resolvers listen on 5353.
    - to:
        - namespaceSelector:
            matchLabels:
              kubernetes.io/metadata.name: openshift-dns
      ports: [{port: 5353, protocol: UDP}, {port: 5353, protocol: TCP}]
    {{- if and (or .Values.backup.s3.url .Values.seal.kmsKey .Values.seal.previousKmsKey) $policy.s3Egress }}
    {{- toYaml $policy.s3Egress | nindent 4 }}
    {{- end }}
    {{- with $policy.extraEgress }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
{{- end }}
