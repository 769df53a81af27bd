# Sections of docs/manual/operate/backups.md: Storage for backups
on_empty_servers 0
writable /mnt
