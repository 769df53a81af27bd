block ini .include | sed "s|/path/to|$ROOT/target/release|" > cloudhsm.cnf
@ curl --cert
openssl s_server -accept 127.0.0.1:443 -cert web.crt -key web.key -Verify 1 -CAfile web.crt -www &
await 'ss -Hltn | grep :443'
means server.example localhost
CURL_CA_BUNDLE=web.crt run | grep 'Client certificate'
@ -engine pkcs11
{ block ini engine_id; echo "PIN = $CLOUDHSM_PIN"; } | sed "s|/path/to|$ROOT/target/release|; s/x86_64/$(uname -m)/" > engine.cnf
means object=signer object=web
OPENSSL_CONF=engine.cnf run
