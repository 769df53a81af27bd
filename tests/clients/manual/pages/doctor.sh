# Sections of docs/manual/operate/runbook.md: A program can't use its keys
# The page shows a failure: the user has no such key.
@ doctor --key
if run; then exit 1; fi
