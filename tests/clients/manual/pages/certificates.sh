on_servers
@ renew
run_with $KIT
