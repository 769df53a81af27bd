means '--dir DIR' "--dir $STRONGROOM_DIR"
strongroom down
python3 -c 'import sqlite3, sys; sqlite3.connect(sys.argv[1]).executescript("DELETE FROM audit WHERE seq = 2")' region/hsms/*/store.db
@ makes the new store
run
strongroom up
