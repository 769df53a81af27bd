# Sections of docs/manual/operate/monitoring.md: The console
on_servers
@ strongroom console
run > link 2>&1 &
await 'grep -o "http://[^ ]*" link'
curl -sfL --cookie-jar cookies "$(grep -o 'http://[^ ]*' link | tail -1)" > /dev/null
cat link
