# A pod that signs through Strongroom. docs/manual/operate/kubernetes.md makes its ConfigMap and its Secret.
apiVersion: v1
kind: Pod
metadata:
  name: signer
spec:
  restartPolicy: Never
  automountServiceAccountToken: false
  securityContext:
    runAsNonRoot: true
    runAsUser: 10001
    runAsGroup: 10001
    seccompProfile:
      type: RuntimeDefault
  initContainers:
    # Copies the PKCS#11 module and the OpenSSL provider.
    - name: install-client
      image: REGISTRY/strongroom:0.4.0
      command: [/usr/bin/strongroom, container, install-client, /opt/strongroom]
      securityContext: &restricted
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities:
          drop: [ALL]
      volumeMounts:
        - {name: libraries, mountPath: /opt/strongroom}
  containers:
    # Your image needs glibc and libgcc_s, and nothing of Strongroom's. This one has a shell and OpenSC.
    - name: application
      image: REGISTRY/application
      command:
        - sh
        - -ec
        - |
          printf hello | pkcs11-tool --module /opt/strongroom/libstrongroom_pkcs11.so --login --pin env:PIN \
              --sign --mechanism ECDSA-SHA256 --signature-format openssl --id 01 --output-file /tmp/signature
          base64 /tmp/signature
      env:
        - name: PIN
          valueFrom:
            secretKeyRef: {name: strongroom-pin, key: pin}
      securityContext: *restricted
      volumeMounts:
        - {name: libraries, mountPath: /opt/strongroom, readOnly: true}
        # The module looks for client.json here.
        - {name: config, mountPath: /etc/strongroom, readOnly: true}
        - {name: tmp, mountPath: /tmp}
  volumes:
    - name: libraries
      emptyDir: {}
    - name: config
      configMap: {name: strongroom-client}
    - name: tmp
      emptyDir: {}
