# Sections of docs/manual/operate/servers.md: Routine work
