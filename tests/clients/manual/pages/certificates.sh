# Sections of docs/manual/operate/servers.md: Renew the certificates
on_servers
mkdir offline
mv prod/recovery-kit offline
@ renew
run_with $KIT
