# The variables in quotes are the page's, and `app add` writes ca/env.
# shellcheck disable=SC2016,SC1091
from_nothing
# start NUMBER: starts the command, and returns once the reader sees that it waits for that request.
start() { run; await "grep 'request $1 needs 2 approvals' ~/page.log"; }
printf 'a-password\na-password\n' > ~/passwords
# A shared pipe would let the first command take all answers.
means '--public-key $name.pub' '--public-key $name.pub < ~/passwords'
means 'login $name;' 'login $name < ~/passwords;'
means '.key; done' '.key <<< yes; done'
@ openssl req -x509
start 1
@ openssl ca
start 2
@ strongroom approve
run <<< yes
@ strongroom login
run < ~/passwords
@ strongroom down
mute
# The page says that PKCS#11 programs wait too, and advises encrypted files.
openssl pkey -in alice.key -aes256 -passout pass:secret -out encrypted.key
module=$(. ca/env; echo "$STRONGROOM_PKCS11")
as_ca pkcs11-tool --module "$module" --login --pin none --sign --mechanism ECDSA-SHA384 --input-file ca.cnf --output-file ca.sig &
await "grep 'request 3 needs 2 approvals' ~/page.log"
strongroom login alice < ~/passwords
printf 'yes\nsecret\n' | strongroom approve 3 --sign-with encrypted.key
strongroom login carol < ~/passwords
strongroom approve 3 --sign-with carol.key <<< yes
wait $!
unmute
run
