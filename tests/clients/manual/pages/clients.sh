printf '#!/bin/sh\necho "$CLOUDHSM_PIN"\n' > askpass
chmod +x askpass
export SSH_ASKPASS=$PWD/askpass SSH_ASKPASS_REQUIRE=force
@ # public keys
run | tee authorized_keys | grep -w signer > ca.pub
@ ssh -I
ssh-keygen -q -t ed25519 -N '' -f key
writable /run
mkdir /run/sshd
/usr/sbin/sshd -f /dev/null -h $PWD/key -o ListenAddress=127.0.0.1 -o AuthorizedKeysFile=$PWD/authorized_keys -o StrictModes=no
await 'ssh-keyscan -t ed25519 127.0.0.1 > known_hosts'
means ' host ' ' -F /dev/null -o UserKnownHostsFile=known_hosts 127.0.0.1 true '
run
@@ --write-object release.der
elsewhere gnupg.rs '--write-object release.der'
@@ Key-Grip
elsewhere gnupg.rs Key-Grip
@@ -key code.key
elsewhere code_signing.rs '-key code.key'
@@ -pkcs11engine
elsewhere code_signing.rs -pkcs11engine
@@ fsverity sign
elsewhere code_signing.rs 'fsverity sign'
@@ import-zone-key
elsewhere dns.rs import-zone-key
@@ ods-hsmutil generate
elsewhere dns.rs 'ods-hsmutil generate'
@ -addprovider SunPKCS11
{ block ini 'name = Strongroom'; block ini 'attributes('; } | sed "s|/usr/lib/strongroom|$ROOT/target/release|" > strongroom.cfg
export PIN=$CLOUDHSM_PIN
jar cf program.jar file
run
@@ jsign.jar
elsewhere java.rs jsign.jar
