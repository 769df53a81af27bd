# Sections of docs/manual/operate/backups.md: Back up and restore in a region
aes_key payroll
@ backup create
backup=$(run)
echo "$backup"
means backup-… "$backup"
@ create-cluster
CLONE=$(run | jq -r .Cluster.ClusterId)
means cluster-… "$CLONE"
@ create-hsm
run
await_clone
@ backup show
for name in a b c; do openssl genrsa -out $name.key 2048; openssl rsa -in $name.key -pubout -out $name.pem; done
cluster security-domain create --key-holder a.pem b.pem c.pem --threshold 2
backup=$(strongroom backup create)
means backup-… "$backup"
# Without the region's backup key, the new HSM needs the holders.
strongroom down
jq 'del(.backups.fleet)' region/control/region.json > without-fleet
cat without-fleet > region/control/region.json
strongroom up
restore "$backup"
means cluster-… "$CLONE"
run
@ > hsm.pem
await run
O=(-pkeyopt rsa_padding_mode:oaep -pkeyopt rsa_oaep_md:sha256)
share() { openssl pkeyutl -decrypt -inkey "$1".key -in shares/share-"$2".sealed "${O[@]}" | openssl pkeyutl -encrypt -pubin -inkey hsm.pem "${O[@]}" -out share-"$2".hsm; }
share a 1
share c 3
@ share-3.hsm
run
await_clone
@ key replicate
key delete --filter attr.label=payroll
cp "$STRONGROOM_CONFIG" one-cluster.json
configure-cli add-cluster --cluster-id "$CLONE" --hsm-ca-cert customerCA.crt
run
cp one-cluster.json "$STRONGROOM_CONFIG"
key list | grep payroll
