# Sections of docs/manual/control-plane/control.md: Let HSMs join; Sign a new cluster key; Renew certificates; Recover from a lost majority
strongroom up --hsms 3
@ > host.crt
run
cluster join-policy set --policy owner
cp host.key host.crt region
rm region/customerCA.key
strongroom up --hsms 4
cp customerCA.key region
strongroom up --hsms 3
@ --cluster-key
export OLD; OLD=$(grep -oE '[0-9a-f]{64}' "$STRONGROOM_CONFIG")
run
@ cloudhsm-cli cluster
as_admin run
@ strongroom recover
kill -9 "$(hsm 1 process-id)" "$(hsm 2 process-id)"
await run
@ renew --key
cluster certificate csr --path cluster.csr > /dev/null
run
