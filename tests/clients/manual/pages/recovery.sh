@ key replicate
aes_key payroll
restore $(strongroom backup create)
key delete --filter attr.label=payroll
await_clone
cp $STRONGROOM_CONFIG one-cluster.json
configure-cli add-cluster --cluster-id $CLONE --hsm-ca-cert customerCA.crt
run
cp one-cluster.json $STRONGROOM_CONFIG
key list | grep payroll
@ recovery-keys set
strongroom up --hsms 3
key_pairs a b c
as_admin run
@ writes recovery.statement
kill -9 $(hsm 1 process-id) $(hsm 2 process-id)
await '{ run || true; } && cp region/recovery.statement .'
