# Sections of docs/manual/operate/recovery.md: Salvage a damaged store
on_servers 1
aes_key payroll
means '--dir DIR' "--dir $(echo hsm1/hsms/hsm-*)"
stop_server 1
python3 -c 'import sqlite3, sys; sqlite3.connect(sys.argv[1]).executescript("DELETE FROM audit WHERE seq = 2")' hsm1/hsms/*/store.db
@ makes the new store
run | grep 'kept: 1 objects'
start_server 1
await 'key list | grep payroll'
