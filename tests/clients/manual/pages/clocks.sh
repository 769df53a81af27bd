on_servers
@ confirm-clock
run_with "$KIT"
