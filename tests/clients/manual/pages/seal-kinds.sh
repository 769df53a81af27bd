# Sections of docs/manual/operate/seal.md: Kinds of seal
on_servers
export SOFTHSM2_CONF=$HOME/softhsm2.conf
echo "directories.tokendir = $HOME/tokens" > softhsm2.conf
new_token() { rm -rf tokens; mkdir tokens; softhsm2-util --init-token --free --label root --pin 1234 --so-pin 12345; }
new_token
printf '1234\r\n' > seal.pin
means /etc/strongroom "$HOME"
means --login '--login --pin 1234'
means rsa:3072 rsa:2048
aes_key payroll
@@ sudo strongroom server
skip 'it needs systemd: tests/clients/vm runs these commands'
@ echo
run
for number in 1 2 3; do
    stop_server $number
    start_server $number --seal "$SEAL"
    await 'strongroom status --dir prod'
done
strongroom status --json --dir prod | jq -e '[.hsms[].seal] == ["pkcs11", "pkcs11", "pkcs11"]'
test -z "$(find hsm? -name seal.key)"
# The token is lost.
strongroom backup create --dir prod
strongroom backup fetch --dir prod --out newest.backup
for number in 1 2 3; do stop_server $number; done
new_token
pkcs11-tool --module "$MODULE" --login --pin 1234 --keypairgen --key-type rsa:2048 --label seal
start_server 4 --seal "$SEAL"
strongroom restore newest.backup hsm4.example --kit prod/recovery-kit --dir new --token-file token --passphrase-file passphrase --yes
STRONGROOM_CONFIG=$HOME/new/client.json key list | grep payroll
