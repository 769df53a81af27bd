# Sections of docs/manual/use/kms.md: An external key store (XKS) for AWS
cp region/kms/tls.crt xks.crt
cp region/kms/tls.key xks.key
metadata() {
    curl -s --cacert xks.crt --aws-sigv4 aws:amz:eu-west-1:kms-xks-proxy -H 'Content-Type: application/json' \
        --user "$(jq -r '[.XksProxyAuthenticationCredential[]] | join(":")' proxy.json)" \
        -d '{"requestMetadata": {"awsPrincipalArn": "arn:aws:iam::1:root", "kmsOperation": "CreateKey", "kmsRequestId": "1"}}' \
        https://localhost/kms/xks/v1/keys/payroll/metadata
}
@ --xks 0
run &
await 'metadata | grep ENABLED'
@ --principal
run
metadata | grep AccessDeniedException
@ --disabled-key
run
metadata | grep DISABLED
@ xks delete
run
metadata | grep AuthenticationFailedException
