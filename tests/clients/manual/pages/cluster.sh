@ --mode FIPS --dir
# Both regions have the default addresses.
strongroom down
run
strongroom down --dir fips
strongroom up --hsms 3
@ join-policy set
add_user second admin
as_admin run
strongroom up --hsms 4 > joining.log 2>&1 &
joining=$!
await '{ strongroom status --json || true; } | jq -er ".waiting[0].fingerprint" > fingerprint'
means 5f0c… $(cat fingerprint)
@ join approve
as_admin run
CLOUDHSM_ROLE=admin CLOUDHSM_PIN=second:test-password run
wait $joining || strongroom up
cluster join-policy set --policy owner
@ strongroom leave
strongroom up --hsms 4
means hsm-… $(hsm 3)
run
@ strongroom replace
means hsm-… $(hsm 2)
run
@ strongroom zeroise
lost=$(hsm 2)
means hsm-… $lost
run
await 'strongroom replace $lost'
@ --cluster-key $OLD
OLD=$(grep -oE '[0-9a-f]{64}' $STRONGROOM_CONFIG)
run
@ security-group set
means 10.0.0.0/16 127.0.0.0/8
as_admin run
@ cloudhsm-cli cluster
as_admin run
