on_servers
aes_key payroll
@ --signature
run_with $KIT | grep 'The cluster continues with 1 of 3 HSMs'
key list | grep payroll > /dev/null
@ strongroom recover
stop_server 2
stop_server 3
await "{ strongroom status --dir prod 2>&1 || true; } | grep 'cut off'"
await "run_with $KIT --yes"
cat page.awaited
@ strongroom add
start_server 4
start_server 5
run_with $KIT --yes
@ recovery-keys set
key_pairs a b c
as_admin run
stop_server 4
stop_server 5
await "{ strongroom recover --dir prod $KIT --yes 2>&1 || true; } | grep 'only 0 of the 2 required signatures are present and valid'"
