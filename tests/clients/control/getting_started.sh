#!/bin/bash
# AWS's "Getting started with AWS CloudHSM", from the first command to the last, with the AWS CLI and
# openssl. Environment: AWS_*, AWS (the CLI), STRONGROOM, SUBNETS (ids), ROOTS (the region's two roots),
# and an empty folder to be in.
set -euo pipefail
export STRONGROOM_CONFIG=$PWD/client.json
cloudhsm() { "$AWS" cloudhsmv2 "$@" --output text; }
describe() { cloudhsm describe-clusters --filters "clusterIds=$CLUSTER" --query "Clusters[0].$1"; }
await() { # what to ask, what to get
    for _ in $(seq 120); do
        # First, because each start of the CLI costs more than the wait.
        sleep 1
        [ "$(describe "$1")" != "$2" ] || return 0
    done
    echo "no $2 in $(describe "$1")" >&2
    return 1
}

# Create a cluster.
CLUSTER=$(cloudhsm create-cluster --hsm-type hsm2m.medium --subnet-ids $SUBNETS --mode NON_FIPS \
    --tag-list Key=Name,Value=getting-started --query Cluster.ClusterId)
await State UNINITIALIZED
cloudhsm list-tags --resource-id "$CLUSTER" | grep getting-started

# Create an HSM.
ZONE=sr-central-1a
cloudhsm create-hsm --cluster-id "$CLUSTER" --availability-zone "$ZONE" --query Hsm.State
await 'Hsms[0].State' ACTIVE

# Verify the HSM's identity: both chains, and that the request is for the certified key.
for name in ClusterCsr HsmCertificate AwsHardwareCertificate ManufacturerHardwareCertificate; do
    describe "Certificates.$name" > "$CLUSTER"_$name.pem
done
cat "$CLUSTER"_AwsHardwareCertificate.pem "$ROOTS/region-root.crt" > "$CLUSTER"_AWS_chain.crt
openssl verify -CAfile "$CLUSTER"_AWS_chain.crt "$CLUSTER"_HsmCertificate.pem
cat "$CLUSTER"_ManufacturerHardwareCertificate.pem "$ROOTS/manufacturer-root.crt" > "$CLUSTER"_manufacturer_chain.crt
openssl verify -CAfile "$CLUSTER"_manufacturer_chain.crt "$CLUSTER"_HsmCertificate.pem
openssl x509 -in "$CLUSTER"_HsmCertificate.pem -pubkey -noout > "$CLUSTER"_HsmCertificate.pub
openssl req -in "$CLUSTER"_ClusterCsr.pem -pubkey -noout > "$CLUSTER"_ClusterCsr.pub
diff "$CLUSTER"_HsmCertificate.pub "$CLUSTER"_ClusterCsr.pub

# Initialize the cluster: sign its request with one's own CA.
openssl genrsa -out customerCA.key 2048
openssl req -new -x509 -days 3652 -key customerCA.key -out customerCA.crt -subj /CN=customerCA
openssl x509 -req -days 3652 -in "$CLUSTER"_ClusterCsr.pem -CA customerCA.crt -CAkey customerCA.key \
    -CAcreateserial -out "$CLUSTER"_CustomerHsmCertificate.crt
cloudhsm initialize-cluster --cluster-id "$CLUSTER" --signed-cert "file://${CLUSTER}_CustomerHsmCertificate.crt" \
    --trust-anchor file://customerCA.crt
await State INITIALIZED
describe Certificates.ClusterCertificate > cluster.crt # openssl would close a pipe at the certificate's end
openssl verify -CAfile customerCA.crt cluster.crt

# Activate the cluster through its HSM.
"$STRONGROOM" configure-cli -a "$(describe 'Hsms[0].EniIp')" --hsm-ca-cert customerCA.crt --disable-key-availability-check
"$STRONGROOM" cloudhsm-cli cluster activate --password admin-password
await State ACTIVE
CLOUDHSM_ROLE=admin CLOUDHSM_PIN=admin:admin-password "$STRONGROOM" cloudhsm-cli user create --username example \
    --role crypto-user --password example-password
export CLOUDHSM_ROLE=crypto-user CLOUDHSM_PIN=example:example-password
"$STRONGROOM" cloudhsm-cli key generate-symmetric aes --label example --key-length-bytes 32

# A second HSM in another zone: it has the key.
cloudhsm create-hsm --cluster-id "$CLUSTER" --availability-zone sr-central-1b --query Hsm.State
await 'Hsms[1].State' ACTIVE
"$STRONGROOM" configure-cli -a "$(describe 'Hsms[1].EniIp')"
"$STRONGROOM" cloudhsm-cli key list | grep '"example"'

# Delete the HSMs, then the cluster.
if cloudhsm delete-cluster --cluster-id "$CLUSTER" 2> refused; then exit 1; fi
grep 'CloudHsmInvalidRequestException.*DeleteCluster operation' refused
for hsm in $(describe 'Hsms[].HsmId'); do
    cloudhsm delete-hsm --cluster-id "$CLUSTER" --hsm-id "$hsm"
done
await 'length(Hsms)' 0
cloudhsm delete-cluster --cluster-id "$CLUSTER" --query Cluster.StateMessage | grep 'The cluster is being deleted.'
await ClusterId None
echo "getting started: done"
