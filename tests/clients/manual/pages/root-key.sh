# Each person has a home directory of their own. Carol's card is a token of the real SoftHSM2.
for name in ca alice bob carol; do add_user $name; mkdir $name; done
mkdir carol/tokens
echo "directories.tokendir = $HOME/carol/tokens" > carol/softhsm2.conf
SOFTHSM2_CONF=carol/softhsm2.conf softhsm2-util --init-token --free --label carol --so-pin 87654321 --pin 123456
PAGE=$ROOT/docs/manual/use/openssl.md block ini .include | sed "s|/path/to|$ROOT/target/release|" > ca/cloudhsm.cnf
PAGE=$ROOT/docs/manual/use/clients.md block ini 'slot = 0' | sed "s|/usr/lib/strongroom|$ROOT/target/release|" > ca/strongroom.cfg
block ini default_ca > ca/ca.cnf
touch ca/index.txt
for name in web mail; do openssl req -new -newkey ed25519 -noenc -keyout $name.key -subj /CN=$name.example -out ca/$name.csr; done
means /usr/lib/opensc-pkcs11.so /usr/lib/softhsm/libsofthsm2.so
means /usr/lib/strongroom "$ROOT/target/release"
# as NAME [LINE…]: runs the command in that person's shell, where they type these lines. `run` itself needs the page's home.
as() {
    local COMMAND="export HOME=$HOME/$1; $COMMAND"
    (
        cd "$1" || exit
        export CLOUDHSM_PIN=$1:test-password SOFTHSM2_CONF=$PWD/softhsm2.conf
        [ "$1" != ca ] || export OPENSSL_CONF=$PWD/cloudhsm.cnf
        run < <(printf '%s\n' "${@:2}")
    )
}
# start NUMBER: starts the command of `ca`, and returns once it waits for that request.
start() { as ca 2> waiting.log & WAITING=$!; await "grep 'request $1 needs 2 approvals' waiting.log"; cat waiting.log; }
# approve NAME SECRET WORDS: the approver must see these words. The program ends after the second approval, and not before.
approve() {
    kill -0 $WAITING
    as "$1" yes "$2" > answer.json 2> shown.txt
    cat shown.txt answer.json
    grep -F "$3" shown.txt
    [ "$(jq .data.missing answer.json)" != 0 ] || wait $WAITING
}
@ -out alice.key
means '-aes256 -out' '-aes256 -pass stdin -out'
as alice secret-of-alice
@ register --sign-with alice.key
as alice secret-of-alice
@ -out bob.key
as bob secret-of-bob
@ register --sign-with bob.key
as bob secret-of-bob
@ --keypairgen
means '--login --keypairgen' '--login --pin 123456 --keypairgen'
as carol
@ register --sign-with 'pkcs11:token=carol;object=approver?module-path=/usr/lib/opensc-pkcs11.so'
as carol 123456
@ generate-asymmetric-pair
as ca | jq -e '.data.private_key["key-info"].approvers | length == 3'
@ openssl req
start 1
@ approve 1 --sign-with alice.key
approve alice secret-of-alice 'ca signs a CA certificate for "CN=Example Root" with private key'
@ approve 1 --sign-with bob.key
approve bob secret-of-bob 'certificate CA: YES'
@ openssl ca
start 2
@ approve 2 --sign-with bob.key
approve bob secret-of-bob 'ca signs a certificate for "CN=web.example"'
@ approve 2 --sign-with 'pkcs11:token=carol;object=approver?module-path=/usr/lib/opensc-pkcs11.so'
approve carol 123456 'certificate purposes: TLS server'
@ openssl verify
as ca
@ --write-object
as ca
@ -gencert
start 3
@ approve 3 --sign-with alice.key
approve alice secret-of-alice 'ca signs a certificate for "CN=mail.example"'
@ approve 3 --sign-with 'pkcs11:token=carol;object=approver?module-path=/usr/lib/opensc-pkcs11.so'
approve carol 123456 'certificate CA: no'
