on_servers
@ strongroom console
run > link &
await 'grep -o "http://[^ ]*" link'
curl -sfL --cookie-jar cookies "$(grep -o 'http://[^ ]*' link | tail -1)" > /dev/null
