# Sections of docs/manual/use/kms.md: Encrypt Kubernetes' Secrets
writable /run
mkdir /run/strongroom-kms
block yaml EncryptionConfiguration | sed 's/^   //' > encryption.yaml
key_pairs accounts
echo token,admin,1,system:masters > tokens.csv
etcd 2> etcd.log &
kubectl() { command kubectl --server https://127.0.0.1:6443 --insecure-skip-tls-verify --token token "$@"; }
stored() { etcdctl get /registry/secrets/default/ours; }
restart_api_server() {
    if [ -n "${SERVER:-}" ]; then kill -9 $SERVER; wait $SERVER || true; fi
    kube-apiserver --etcd-servers http://127.0.0.1:2379 --cert-dir certificates --token-auth-file tokens.csv \
        --advertise-address 127.0.0.1 --endpoint-reconciler-type none --service-account-issuer ours \
        --service-account-key-file accounts.pub --service-account-signing-key-file accounts.pem "$@" 2> api-server.log &
    SERVER=$!
    await 'kubectl get --raw /readyz && kubectl get namespace default'
}
@ --kubernetes unix
run &
await 'test -S /run/strongroom-kms/kms.sock'
restart_api_server
kubectl create secret generic ours --from-literal password=swordfish
stored | grep -c swordfish
restart_api_server --encryption-provider-config encryption.yaml
@ kubectl get secrets
run
[ $(stored | grep -c k8s:enc:kms:v2:strongroom) != 0 ]
[ $(stored | grep -c swordfish) = 0 ]
@ rotate-key-on-demand
run
restart_api_server --encryption-provider-config encryption.yaml
kubectl get secret ours -o json | grep $(printf swordfish | base64)
