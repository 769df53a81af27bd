add_user alice
add_user bob
aes_key payroll
@ --keep-previous
user() { as_admin cloudhsm-cli user "$@"; }
run
user list | grep previous-password-valid-until
@ --service registration
session cloudhsm-cli interactive
enter 'login --username admin --role admin' test-password
run
await 'test -s registration.token'
@ pkeyutl -sign
jq --arg signed "$(run)" '.tokens[0].signed = $signed' registration.token > signed.json
mv signed.json registration.token
@ change-mfa
enter logout 'login --username alice --role crypto-user' test-password
run
openssl genrsa -out alice.key 2048
openssl rsa -in alice.key -pubout -out alice.pem
await 'test -s unsigned.json'
jq -r '.tokens[0].unsigned' unsigned.json | base64 -d > token.bin
signed=$(openssl pkeyutl -sign -inkey alice.key -pkeyopt digest:sha256 -in token.bin | base64 -w0)
jq --arg signed $signed '.tokens[0].signed = $signed' unsigned.json > signed.json
enter signed.json alice.pem
hang_up
@ register-trust-anchor
cp customerCA.crt ca.pem
openssl req -new -newkey rsa:2048 -noenc -keyout client.key -subj /CN=client |
    openssl x509 -req -CA ca.pem -CAkey customerCA.key -out client.pem
run
