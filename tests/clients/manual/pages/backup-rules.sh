# Sections of docs/manual/operate/backups.md: Rescue a key through a copy
on_servers 1
aes_key payroll
@ --replicate-to
strongroom backup create --dir prod
strongroom backup fetch --dir prod --out older.backup
key delete --filter attr.label=payroll
as_admin key purge --filter attr.label=payroll
start_server 5
run_with --passphrase-file passphrase --yes
@ key replicate
run | grep 'Successfully replicated key'
key list | grep payroll
