# Sections of docs/manual/operate/seal.md: Seal a region
export SOFTHSM2_CONF=$HOME/softhsm2.conf
echo "directories.tokendir = $HOME/tokens" > softhsm2.conf
new_token() { rm -rf tokens; mkdir tokens; softhsm2-util --init-token --free --label root --pin 1234 --so-pin 12345; }
new_token
printf '1234\r\n' > seal.pin
MODULE=/usr/lib/softhsm/libsofthsm2.so
export SEAL="pkcs11:token=root;object=seal?module-path=$MODULE&pin-source=$HOME/seal.pin"
pkcs11-tool --module $MODULE --login --pin 1234 --keypairgen --key-type rsa:2048 --label seal --usage-decrypt
for name in a b; do openssl genrsa -out $name.key 2048; openssl rsa -in $name.key -pubout -out $name.pem; done
cluster security-domain create --key-holder a.pem b.pem --threshold 2
aes_key payroll
strongroom down
rm -r region/fleet region/remembered/has-backup-key
jq 'del(.backups.fleet)' region/control/region.json > without-fleet
cat without-fleet > region/control/region.json
strongroom up --hsms 3
test ! -e region/fleet
backup=$(strongroom backup create)
strongroom backup show "$backup" > shown
test "$(grep -o 'opened by.*' shown)" = 'opened by: 2 of 2 key holders'

# Strongroom as the token: the cluster seals a local HSM that had a passphrase, and refuses to seal itself.
add_user sealer
echo sealer:test-password > own.pin
CLOUDHSM_PIN=sealer:test-password key generate-asymmetric-pair rsa --public-label root --private-label root \
    --modulus-size-bits 2048 --public-exponent 65537 --private-attributes decrypt=true id=0x2a
own="pkcs11:id=%2A;type=private?module-path=$STRONGROOM_PKCS11&pin-source=file:$HOME/own.pin&x-env=STRONGROOM_CONFIG=$STRONGROOM_CONFIG"
local_hsm() { strongroom hsm --local --foreground --idle-seconds 1 --dir local --seal "$@"; }
local_hsm passphrase --passphrase-fd 0 <<< secret
local_hsm "$own" --passphrase-fd 0 <<< secret
local_hsm "$own"
fails 'seal pkcs11' local_hsm passphrase --passphrase-fd 0 <<< secret
fails --seal strongroom salvage --dir local
strongroom salvage --dir local --seal "$own" | grep intact
fails 'never start again' strongroom up --seal "$own"

# A wrong PIN, tried again and again as a service would, does not lock the token.
card() { env -u STRONGROOM_CONFIG -u STRONGROOM_CLUSTER STRONGROOM_DIR="$HOME"/card STRONGROOM_PERSONALITY=token pkcs11-tool --module "$STRONGROOM_PKCS11" "$@"; }
card --init-token --label card --so-pin 87654321
card --login --login-type so --so-pin 87654321 --init-pin --new-pin 12345678
uri="${own%%x-env*}x-env=STRONGROOM_DIR=$HOME/card&x-env=STRONGROOM_PERSONALITY=token"
await "{ touch own.pin; strongroom up --seal '$uri' 2>&1 || true; } | grep 'one try left'"
card --login --pin 12345678 --list-objects
@ up --seal
fails 'matches 0' strongroom up --seal "${SEAL/object=seal/object=typo}"
fails 'pin-source' strongroom up --seal "$SEAL&pin-value=1"
fails 'in quotes' strongroom up --seal pkcs11:token=root
run
@ upgrade
run
strongroom status --json | jq -e '[.hsms[].seal] == ["pkcs11", "pkcs11", "pkcs11"]'
test -z "$(find region/hsm* -name seal.key)$(grep -ls libsofthsm2 /proc/[0-9]*/maps)"
fails 'stronger seal' strongroom up --seal file
# When an HSM leaves, the others seal new secrets. They don't need the token for that.
mv tokens unplugged
mkdir tokens
strongroom up --hsms 2
strongroom down
fails 'exactly one token' strongroom up
mv -T unplugged tokens
echo 4321 > seal.pin
# One try, and an exit code on which no unit restarts. Even the right PIN is not tried while the file looks unchanged.
exit_code() { "$@" > out.txt 2>&1 && echo 0 || echo $?; }
test "$(exit_code strongroom up --foreground)" = 77
grep 'seal.pin was refused' out.txt
touch -r seal.pin refused-at
echo 1234 > seal.pin
touch -r refused-at seal.pin
test "$(exit_code strongroom up)" = 77
test -z "$(grep -L 'RestartPreventExitStatus=.*77' "$ROOT"/deploy/systemd/strongroom{,-host,-control,-kms}.service)"
echo 1234 > seal.pin
strongroom up
key list | grep payroll
@ strongroom down
new_token
pkcs11-tool --module $MODULE --login --pin 1234 --keypairgen --key-type rsa:2048 --label seal
run
fails 'cannot unseal this HSM' strongroom up
run
@ strongroom control
run
await "curl -s $AWS_ENDPOINT_URL_CLOUDHSM_V2"
restore "$backup"
restored=$STRONGROOM_DIR/control/clusters/$CLONE
strongroom backup show "$backup" --shares shares
await "strongroom backup share --dir $restored > hsm.pem"
O=(-pkeyopt rsa_padding_mode:oaep -pkeyopt rsa_oaep_md:sha256)
share() { openssl pkeyutl -decrypt -inkey "$1".key -in shares/share-"$2".sealed "${O[@]}" | openssl pkeyutl -encrypt -pubin -inkey hsm.pem "${O[@]}"; }
strongroom backup share <(share a 1) <(share b 2) --dir "$restored"
await_clone
strongroom status --json --dir "$restored" | jq -e '.hsms[0].seal == "pkcs11"'
await "configure-cli add-cluster --cluster-id $CLONE --hsm-ca-cert customerCA.crt"
key list --cluster-id "$CLONE" | grep payroll
@@ systemd-creds
# swtpm stands in for the machine's TPM, and this script for systemd.
for port in 2321 2331; do
    mkdir tpm$port
    swtpm socket --tpm2 --tpmstate dir="$HOME"/tpm$port --server type=tcp,port=$port --ctrl type=tcp,port=$((port + 1)) \
        --flags not-need-init,startup-clear --daemon
done
systemd-creds() { command systemd-creds --tpm2-device=swtpm:host=127.0.0.1,port="${TPM:-2321}" "$@"; }
means host+tpm2 tpm2
means 'systemctl daemon-reload' ''
means ' /etc/' ' etc/'
run
mkdir credentials
load() { systemd-creds decrypt {etc/credstore.encrypted,credentials}/strongroom-passphrase; }
TPM=2331 fails TPM load
for _ in first second; do
    load
    CREDENTIALS_DIRECTORY=$HOME/credentials strongroom hsm --local --foreground --idle-seconds 1 --dir sealed --seal passphrase
    rm credentials/*
done
