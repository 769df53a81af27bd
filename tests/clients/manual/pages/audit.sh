on_servers
export CLOUDHSM_ROLE=admin CLOUDHSM_PIN=admin:test-password
means hsm-….audit $(server_hsm 1).audit
@ --key payments
CLOUDHSM_ROLE=crypto-user CLOUDHSM_PIN=crypto_user:test-password aes_key payments
run | grep create-objects
@ --summary
strongroom audit export --dir prod --archive archive
run
@ --follow
run > followed &
await 'test -s followed'
@ old/hsm-lost.audit
strongroom audit export --dir prod --out old
lost=$(server_hsm 3)
mv old/$lost.audit old/hsm-lost.audit
add_user later
await 'strongroom audit export --dir prod --out audit && rm audit/$lost.audit && { run 2>&1 || true; } | grep "are missing"'
@ --role auditor
as_admin run
