# Two admins and four crypto users. Each has registered NAME.key, except `admin`.
as() { local role=crypto-user; [[ $1 != admin* ]] || role='admin'; CLOUDHSM_ROLE=$role CLOUDHSM_PIN=$1:test-password "${@:2}"; }
approve() { for name in "${@:2}"; do as "$name" cloudhsm-cli quorum request approve "$1" --sign-with "$name".key <<< yes; done; }
add_user admin2 admin
for name in alice bob carol erin; do add_user $name; done
for name in admin2 alice bob carol erin; do
    openssl genpkey -algorithm ed25519 -out $name.key
    as $name cloudhsm-cli user change-quorum token-sign register --sign-with $name.key
done
openssl genrsa -out approver.key 2048
ln -s approver.key admin.key
openssl genpkey -algorithm ed25519 | openssl pkey -pubout -out dana.pub
echo release > app.tar
@ strongroom approve
as alice run <<< yes
mute
approve 1 bob
strongroom sign root app.tar
unmute
@ register --sign-with
as admin run
@ set-quorum-value
as admin run
@ access add
as admin run < <(printf '%s\n' dana-password dana-password) 2> adding.log &
adding=$!
await 'grep "request 2" adding.log'
as admin2 cloudhsm-cli quorum request list | grep 'who votes with the key'
approve 2 admin admin2
wait $adding
@ request show
fails 'request 4 needs 2 approvals' as admin cloudhsm-cli user delete --username dana --role admin --request 'has left' --request-expires 2h
as admin2 run | jq -e '(.data.expires | fromdate) - now < 7300'
echo key > other.key
fails "is not a request's file" as admin2 cloudhsm-cli quorum request show 4 --out other.key
@ request sign
STRONGROOM_CONFIG=/nowhere run <<< yes
@ request submit
as admin2 run
@ set-approvers
fails 'request 3 needs 2 approvals' run
approve 3 alice bob
run | grep erin
@ --service registration
session cloudhsm-cli interactive
enter 'login --username admin2 --role admin' test-password
run
await 'test -s registration.token'
@ pkeyutl -sign
jq --arg signed "$(run)" '.tokens[0].signed = $signed' registration.token > signed.json
mv signed.json registration.token
@ --signed-token
run
hang_up
@ request enforce
strongroom status | grep 'quorum request enforce'
as admin run 2> waiting.log &
await 'grep "request 5" waiting.log'
approve 5 admin admin2
wait $!
strongroom status | fails '' grep -c 'quorum request enforce'
