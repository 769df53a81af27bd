@ backup create
means backup-… "$(run)"
@ create-cluster
CLONE=$(run | jq -r .Cluster.ClusterId)
means cluster-… $CLONE
@ create-hsm
run
await_clone
@ genrsa
printf 'passphrase\npassphrase\n' | run
@ openssl rsa
run <<< passphrase
@ security-domain create
cp holder.pem a.pem
for name in b c; do openssl genrsa -out $name.key 2048; openssl rsa -in $name.key -pubout -out $name.pem; done
as_admin run
backup=$(strongroom backup create)
means backup-… $backup
# Without the region's backup key, the new HSM needs the holders.
strongroom down
jq 'del(.backups.fleet)' region/control/region.json > without-fleet
cat without-fleet > region/control/region.json
strongroom up
restore $backup
means cluster-… $CLONE
@ > hsm.pem
await run
cp shares/* .
@ pkeyutl -decrypt
run <<< passphrase
openssl pkeyutl -decrypt -inkey c.key -in share-3.sealed $O | openssl pkeyutl -encrypt -pubin -inkey hsm.pem $O -out share-3.hsm
@ share-3.hsm
run
await_clone
