@ --seal passphrase
echo a-long-passphrase > strongroom-passphrase
STRONGROOM_DIR=$PWD/token CREDENTIALS_DIRECTORY=$PWD run
