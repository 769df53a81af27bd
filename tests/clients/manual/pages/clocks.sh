# Sections of docs/manual/operate/servers.md: Wrong clocks
on_servers
@ confirm-clock
run_with "$KIT"
