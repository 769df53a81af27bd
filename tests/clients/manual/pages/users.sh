means /prod/ /region/
twice() { printf '%s\n' "$1" "$1"; }
as_bob() { CLOUDHSM_PIN=bob:test-password "$@"; }
cp customerCA.crt ca.pem
openssl req -new -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -keyout client.key -subj /CN=client |
    openssl x509 -req -CA ca.pem -CAkey customerCA.key -out client.pem
add_user alice
add_user erin
add_user bob admin
cluster deletion-policy set --keep 7d
as_admin cloudhsm-cli user delete --username erin --role crypto-user
@ read -rsp
run <<< test-password
@ --keep-previous none
for _ in {1..5}; do CLOUDHSM_ROLE=crypto-user CLOUDHSM_PIN=alice:wrong-password fails 'is wrong' key list; done
strongroom status --dir region | grep 'locked the crypto user alice'
run < <(twice third-password)
CLOUDHSM_ROLE=crypto-user CLOUDHSM_PIN=alice:third-password key list
@ --keep-previous
run < <(twice third-password)
CLOUDHSM_ROLE=crypto-user CLOUDHSM_PIN=alice:second-password key list
@ change-password
run < <(twice second-password)
@ user undelete
run < <(twice new-password) | grep not-restored
@ change-mfa
session as_bob run
await 'test -s unsigned.json'
@@ SIGNATURE=
SIGN=$COMMAND
run
enter signed.json mfa.pub
hang_up
@ mfa-token-sign
rm unsigned.json
session cloudhsm-cli interactive
run
enter test-password
await 'test -s unsigned.json'
eval "$SIGN"
enter signed.json
hang_up
strongroom login bob --sign-with mfa.key <<< test-password
