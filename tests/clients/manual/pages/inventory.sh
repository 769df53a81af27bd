# Sections of docs/manual/use/keys.md: List all keys, and who uses them
on_servers 1
aes_key payments
key generate-asymmetric-pair ec --curve secp384r1 --public-label tls-public --private-label tls --private-attributes sign=true
cloudhsm-cli crypto sign ecdsa --key-filter attr.label=tls --hash-function sha256 --data-path file
export CLOUDHSM_ROLE=admin CLOUDHSM_PIN=admin:test-password
@ --cbom
run
grep cryptographic-asset keys.cdx.json
