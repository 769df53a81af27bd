@ recovery-keys set
strongroom up --hsms 3
key_pairs a b c
as_admin run
@ writes recovery.statement
kill -9 $(hsm 1 process-id) $(hsm 2 process-id)
await '{ run || true; } && cp region/recovery.statement .'
