on_servers
aes_key payroll
@ says what would be lost
stop_server 2
stop_server 3
await "run_with $KIT --yes"
add_server 4
add_server 5
@ recovery-keys set
key_pairs a b c
as_admin run
stop_server 4
stop_server 5
await "{ strongroom recover --dir prod $KIT --yes 2>&1 || true; } | grep '0 of the 2 required signatures'"
@ --signature
run_with $KIT
key list | grep payroll
