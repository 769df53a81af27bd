block ini .include | sed "s|/path/to|$ROOT/target/release|" > cloudhsm.cnf
@ curl --cert
openssl s_server -accept 127.0.0.1:443 -cert web.crt -key web.key -Verify 1 -CAfile web.crt -www &
await 'ss -Hltn | grep :443'
means server.example localhost
CURL_CA_BUNDLE=web.crt run | grep 'Client certificate'
@ -engine pkcs11
{ block ini engine_id; echo "PIN = $CLOUDHSM_PIN"; } | sed "s|/path/to|$ROOT/target/release|; s/x86_64/$(uname -m)/" > engine.cnf
means object=signer object=web
REQUEST=$COMMAND
# The page's ML-DSA key stops libp11 0.4.12. The request must succeed after the page's cure.
OPENSSL_CONF=engine.cnf run 2> engine.log || grep 'Unable to enumerate private keys' engine.log
@ user create
CLOUDHSM_ROLE=admin CLOUDHSM_PIN=admin:test-password run
@ key share
means label=signer label=web
run
sed -i 's/^PIN = .*/PIN = engine:engine-password/' engine.cnf
COMMAND=$REQUEST OPENSSL_CONF=engine.cnf run
openssl req -in request.pem -noout -pubkey | cmp - web.pub
