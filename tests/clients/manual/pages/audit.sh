means hsm-….audit region/audit/$(hsm 0).audit
@ --follow
run > followed &
await 'test -s followed'
@ old/hsm-lost.audit
strongroom up --hsms 3
strongroom audit export --out old
lost=$(hsm 2)
mv old/$lost.audit old/hsm-lost.audit
aes_key later
await 'strongroom audit export --out audit && rm audit/$lost.audit && { run 2>&1 || true; } | grep "are missing"'
@ --role auditor
as_admin run
