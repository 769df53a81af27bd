# Sections of docs/manual/operate/servers.md: Two or three sites
