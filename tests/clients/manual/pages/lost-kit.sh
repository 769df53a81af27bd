# Sections of docs/manual/operate/kit.md: The recovery kit is lost
on_servers 1
aes_key payroll
rm prod/recovery-kit
export CLOUDHSM_ROLE=admin CLOUDHSM_PIN=admin:test-password
@ genrsa
printf 'passphrase\npassphrase\n' | run
@ openssl rsa
run <<< passphrase
@ security-domain create
cp holder.pem a.pem
for name in b c; do openssl genrsa -out $name.key 2048; openssl rsa -in $name.key -pubout -out $name.pem 2> /dev/null; done
run
@ systemctl disable
skip "no systemd runs here"
stop_server 1
for number in 4 5 6; do start_server $number; done
@ --new-kit
if [ -e share-1.hsm ]; then
    run_with --passphrase-file passphrase --yes
else
    fails "key holders' shares" run_with --passphrase-file passphrase --yes
fi
@ sha256sum
run | tee fingerprint
@ journalctl
journalctl() { cat hsm4.log; }
await "run | grep $(cut -d' ' -f1 fingerprint)"
run
@ pkeyutl -decrypt
run <<< passphrase
# shellcheck disable=SC2086
openssl pkeyutl -decrypt -inkey c.key -in shares/share-3.sealed $O | openssl pkeyutl -encrypt -pubin -inkey hsm.pem $O -out share-3.hsm
@ backup drill
STRONGROOM_CONFIG=$HOME/new/client.json CLOUDHSM_ROLE=crypto-user CLOUDHSM_PIN=crypto_user:test-password key list | grep payroll
run_with --passphrase-file passphrase
