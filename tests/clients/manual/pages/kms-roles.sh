# Sections of docs/manual/use/kms.md: Roles: KMS without access keys
openssl genpkey -quiet -algorithm RSA -out issuer.key
openssl pkey -in issuer.key -pubout -out issuer.pub
as_admin cloudhsm-cli user issuer set --name k8s --issuer https://issuer.example --audience kms --keys issuer.pub
encode() { basenc --base64url -w0 | tr -d =; }
claims=$(jq -nc '{iss: "https://issuer.example", aud: "kms", sub: "system:serviceaccount:shop:web", exp: (now + 3600 | floor)}')
signed=$(printf '{"alg":"RS256"}' | encode).$(printf %s "$claims" | encode)
echo "$signed.$(printf %s "$signed" | openssl dgst -sha256 -sign issuer.key | encode)" > token
cp "$STRONGROOM_KMS_CA_FILE" kms-ca.crt
unset AWS_ACCESS_KEY_ID AWS_SECRET_ACCESS_KEY AWS_ENDPOINT_URL_KMS AWS_ENDPOINT_URL_STS
JAVA_HOME=$(dirname "$(dirname "$(readlink -f "$(command -v java)")")")
export JAVA_HOME
means /var/run/strongroom "$HOME"
means /etc/strongroom "$HOME"
means GATEWAY "$STRONGROOM_KMS_TLS"
@ user binding add
as_admin run
@ --web-identity-token-file
unset AWS_ROLE_ARN
run
aws sts get-caller-identity | grep assumed-role/shop/
@ Encrypt.java
skip "tests/clients/servers/kms_role_sdks.py has the SDK's jars, and runs it"
