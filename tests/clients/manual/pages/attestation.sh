# Sections of docs/manual/use/keys.md: Key attestation
key generate-asymmetric-pair ec --curve secp256r1 --public-label release-public --private-label release \
    --private-attributes sign=true extractable=false
verify() { strongroom attest verify "$@" --ca customerCA.crt; }
attest() { key attest --filter attr.label=$1 attr.class=private-key --nonce $NONCE | jq -r .data.evidence; }
# part PATTERN N: the Nth element of the evidence whose line in `openssl asn1parse` matches.
part() { openssl asn1parse -in evidence.pem -noout -out /dev/stdout -strparse $(grep -E "$1" parsed | sed -n "$2s/:.*//p") | cat; }
@ attest verify
run | tee claims.json
mute
jq -e --arg cluster $CLUSTER_ID '.key.purpose == ["sign"] and .key.label == "release" and
    (.platform | .cluster == $cluster and .seal == "file" and ."join-policy" == "automatic" and (.notice | test("software")))' claims.json

# OpenSSL checks the form and the signature without our code.
openssl asn1parse -in evidence.pem -out evidence.der > parsed
grep -A1 ':1.3.6.1.5.5.999.1.0.0$' parsed | grep -i $NONCE
grep -A1 ':1.3.6.1.5.5.999.1.2.5$' parsed | grep 'BOOLEAN *:255'
grep -A1 ":$(grep -o '2\.25\.[0-9]*' $PAGE).1.1.2$" parsed | grep :file
part d=1 1 > tbs.der
part 'd=3 .*OCTET' 1 > signature.der
part 'd=5 +hl=4 .*SEQUENCE' 1 | openssl x509 -inform DER -pubkey -noout > signer.pub
openssl dgst -sha256 -verify signer.pub -signature signature.der tbs.der

key_pairs outside
openssl req -x509 -key outside.pem -subj /CN=other -out other.crt
fails 'not issued by this CA' strongroom attest verify evidence.pem --ca other.crt
fails 'a different nonce' verify evidence.der --nonce 0011223344556677
fails 'about a different key' verify evidence.pem --public-key outside.pub
verify evidence.pem --cluster-key $(jq -r '."cluster-key-sha256"' claims.json)
fails 'a different cluster key' verify evidence.pem --cluster-key $(openssl rand -hex 32)
fails 'was changed' verify <(LC_ALL=C sed s/release/relaxed/ evidence.der)
fails 'not certified' verify <(LC_ALL=C sed 's,/attestation,/attestatiom,' evidence.der)
fails 'no evidence' verify customerCA.crt
fails '8 to 64' key attest --filter attr.label=release --nonce 00
fails 'only a private key' key attest --filter attr.label=release-public --nonce $NONCE
add_user alice
reference=$(verify evidence.pem | jq -r .key.identifier)
CLOUDHSM_PIN=alice:test-password fails error_code key attest --filter key-reference=$reference --nonce $NONCE
await 'strongroom audit query --command attest-key | grep $reference'

strongroom up --hsms 3
strongroom import files outside.pem --apply
pkcs11-tool --module $STRONGROOM_PKCS11 --login --pin $CLOUDHSM_PIN --write-object outside.pem --type privkey --label created
for label in outside created; do fails 'was imported' verify <(attest $label) --public-key outside.pub --made-inside; done
key generate-asymmetric-pair ec --curve ed25519 --public-label once-public --private-label once
key set-attribute --filter attr.label=once --name extractable --value false
fails 'was extractable' verify <(attest once) --made-inside
unmute
