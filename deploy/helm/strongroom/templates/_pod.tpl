{{/* A server's pod. Any change here restarts all servers. */}}
{{- define "strongroom.pod" -}}
{{- $image := .Values.image -}}
{{- $backup := .Values.backup -}}
{{- $repository := required "image.repository is empty: push Strongroom's image to your registry, and name it there" $image.repository -}}
metadata:
  labels:
    {{- merge (include "strongroom.selector" . | fromYaml) .Values.podLabels | toYaml | nindent 4 }}
  {{- with .Values.podAnnotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  serviceAccountName: {{ include "strongroom.name" . }}
  automountServiceAccountToken: false
  # Kubernetes would make variables named STRONGROOM_… from the Services' names.
  enableServiceLinks: false
  # The server gives its gateway and its HSM 15 s each.
  terminationGracePeriodSeconds: 40
  securityContext:
    runAsNonRoot: true
    seccompProfile:
      type: RuntimeDefault
    fsGroupChangePolicy: OnRootMismatch
    {{- range $key, $id := .Values.podSecurityContext }}
    {{- if $id }}
    {{ $key }}: {{ int64 $id }}
    {{- end }}
    {{- end }}
  containers:
    - name: server
      {{- if $image.digest }}
      image: {{ $repository }}@{{ $image.digest }}
      {{- else }}
      image: {{ $repository }}:{{ $image.tag | default .Chart.AppVersion }}
      {{- end }}
      imagePullPolicy: {{ $image.pullPolicy }}
      command: [/usr/bin/strongroom]
      args:
        - server
        # The volume's top directory belongs to root.
        - --dir=/data/server
        # DNS may still have the previous pod's address.
        - --advertise=$(POD_IP)
        - --zone=$(POD_ZONE)
        - --peers={{ include "strongroom.domain" . }}.
        - --token-file=/secrets/token/token
        - --backup-every={{ $backup.every }}
        - --backup-keep={{ $backup.keep }}
        {{- with $backup.budget }}
        - --backup-budget={{ . }}
        {{- end }}
        {{- if $backup.s3.url }}
        - {{ printf "--backup-to=%s" $backup.s3.url | quote }}
        {{- else if $backup.existingClaim }}
        - --backup-to=/backups
        {{- end }}
        {{- if .Values.seal.kmsKey }}
        - {{ printf "--seal=kms:%s" .Values.seal.kmsKey | quote }}
        {{- else if .Values.seal.existingSecret }}
        - --seal=passphrase
        {{- end }}
        {{- with .Values.seal.previousKmsKey }}
        - {{ printf "--previous-seal=kms:%s" . | quote }}
        {{- end }}
      env:
        - name: POD_IP
          valueFrom:
            fieldRef:
              fieldPath: status.podIP
        # Empty unless Kubernetes copies the node's label to the pod.
        - name: POD_ZONE
          valueFrom:
            fieldRef:
              fieldPath: metadata.labels['topology.kubernetes.io/zone']
        {{- if .Values.seal.existingSecret }}
        - name: CREDENTIALS_DIRECTORY
          value: /secrets/seal
        {{- end }}
        {{- with $backup.s3.region }}
        - name: AWS_REGION
          value: {{ quote . }}
        {{- end }}
        {{- with $backup.s3.endpoint }}
        - name: AWS_ENDPOINT_URL_S3
          value: {{ quote . }}
        {{- end }}
        {{- if .Values.caConfigMap }}
        - name: AWS_CA_BUNDLE
          value: /ca/ca.crt
        {{- end }}
        {{- with .Values.env }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- with $backup.s3.existingSecret }}
      envFrom:
        - secretRef:
            name: {{ quote . }}
      {{- end }}
      ports:
        - {name: clients, containerPort: 2223}
        - {name: peers, containerPort: 2225}
        - {name: owner, containerPort: 2226}
        - {name: metrics, containerPort: 9226}
        - {name: kms, containerPort: 8552}
        - {name: kms-metrics, containerPort: 8553}
        - {name: kmip, containerPort: 5696}
        - {name: kmip-metrics, containerPort: 8555}
      # /live does not depend on the other servers: without a majority, this one still uses keys.
      livenessProbe:
        httpGet: {path: /live, port: metrics}
        periodSeconds: 10
        timeoutSeconds: 5
        failureThreshold: 6
      readinessProbe:
        httpGet: {path: /ready, port: metrics}
        periodSeconds: 2
        timeoutSeconds: 2
        failureThreshold: 3
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities:
          drop: [ALL]
      terminationMessagePolicy: FallbackToLogsOnError
      resources:
        {{- toYaml .Values.resources | nindent 8 }}
      volumeMounts:
        - {name: data, mountPath: /data}
        - {name: token, mountPath: /secrets/token, readOnly: true}
        {{- if .Values.seal.existingSecret }}
        - {name: seal, mountPath: /secrets/seal, readOnly: true}
        {{- end }}
        {{- if $backup.existingClaim }}
        - {name: backups, mountPath: /backups}
        {{- end }}
        {{- if .Values.caConfigMap }}
        - {name: ca, mountPath: /ca, readOnly: true}
        {{- end }}
        {{- with .Values.volumeMounts }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  volumes:
    - name: token
      secret:
        secretName: {{ include "strongroom.tokenSecret" . | quote }}
        defaultMode: 288 # 0440
        items: [{key: token, path: token}]
    {{- with .Values.seal.existingSecret }}
    - name: seal
      secret:
        secretName: {{ quote . }}
        defaultMode: 288
        items: [{key: passphrase, path: strongroom-passphrase}]
    {{- end }}
    {{- with $backup.existingClaim }}
    - name: backups
      persistentVolumeClaim:
        claimName: {{ quote . }}
    {{- end }}
    {{- with .Values.caConfigMap }}
    - name: ca
      configMap:
        name: {{ quote . }}
        items: [{key: ca.crt, path: ca.crt}]
    {{- end }}
    {{- with .Values.volumes }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
  {{- $selector := dict "matchLabels" (include "strongroom.selector" . | fromYaml) }}
  {{- $sameNode := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" $selector }}
  affinity:
    podAntiAffinity:
      {{- if eq .Values.spread.nodes "required" }}
      requiredDuringSchedulingIgnoredDuringExecution:
        - {{ toJson $sameNode }}
      {{- else }}
      preferredDuringSchedulingIgnoredDuringExecution:
        - weight: 100
          podAffinityTerm: {{ toJson $sameNode }}
      {{- end }}
  topologySpreadConstraints:
    - topologyKey: topology.kubernetes.io/zone
      maxSkew: 1
      whenUnsatisfiable: {{ eq .Values.spread.zones "required" | ternary "DoNotSchedule" "ScheduleAnyway" }}
      labelSelector: {{ toJson $selector }}
  {{- with $image.pullSecrets }}
  imagePullSecrets:
    {{- range . }}
    - name: {{ quote . }}
    {{- end }}
  {{- end }}
  {{- with .Values.nodeSelector }}
  nodeSelector:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with .Values.tolerations }}
  tolerations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with .Values.priorityClassName }}
  priorityClassName: {{ quote . }}
  {{- end }}
{{- end -}}
