#!/bin/sh
# Runs a command with /proc as the shipped systemd units mount it (ProtectProc=invisible, ProcSubset=pid) and
# without capabilities. An HSM's process is invisible to it. Root's group would see all, so another one is named.
exec unshare --mount sh -c 'mount -t proc -o hidepid=invisible,subset=pid,gid=65533 proc /proc &&
    exec setpriv --bounding-set=-all --inh-caps=-all "$@"' sh "$@"
