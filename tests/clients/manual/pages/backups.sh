on_servers
aes_key payroll
# lose_site: the servers are empty again.
lose_site() { for number in 1 2 3; do stop_server $number; rm -r hsm$number; start_server $number; done; }
@ genrsa
printf 'passphrase\npassphrase\n' | run
@ openssl rsa
run <<< passphrase
@ security-domain create
cp holder.pem a.pem
for name in b c; do openssl genrsa -out $name.key 2048; openssl rsa -in $name.key -pubout -out $name.pem; done
as_admin run
strongroom backup create --dir prod
rm newest.backup
strongroom backup fetch --dir prod --out newest.backup
@ backup drill
run_with $KIT
@ strongroom restore
# A restored cluster beside its original has another key.
start_server 4
strongroom restore newest.backup hsm4.example --kit prod/recovery-kit --dir spare --token-file token $KIT --yes
test $(jq .cluster_key_sequence spare/client.json) -gt $(jq .cluster_key_sequence prod/client.json)
STRONGROOM_CONFIG=$HOME/spare/client.json key list | grep payroll
key list | grep payroll
jq '.clusters[0].cluster.servers = [{hostname: "hsm4.example", port: 2223, enable: true}]' prod/client.json > follower.json
XDG_STATE_HOME=$HOME/follower STRONGROOM_CONFIG=$HOME/follower.json key list
XDG_STATE_HOME=$HOME/follower fails 'outdated cluster key' key list
stop_server 4
rm -r spare
lose_site
run_with $KIT --yes
key list | grep payroll
@ backup show
lose_site
rm -r new
restore_without_kit() { strongroom restore newest.backup hsm1.example --dir new --new-kit --token-file token $KIT --yes; }
fails 'waits for the key holders' restore_without_kit
run
@ backup share --dir
run_with $KIT
@ pkeyutl -decrypt
run <<< passphrase
openssl pkeyutl -decrypt -inkey c.key -in shares/share-3.sealed $O | openssl pkeyutl -encrypt -pubin -inkey hsm.pem $O -out share-3.hsm
@ share-3.hsm
run_with $KIT
restore_without_kit
STRONGROOM_CONFIG=$HOME/new/client.json key list | grep payroll
@ jq -r .cluster_id
# `prod` is the cluster that the key holders have restored.
cp new/client.json prod
key() { STRONGROOM_CONFIG=$HOME/prod/client.json cloudhsm-cli key "$@"; }
strongroom backup create --dir new
strongroom backup fetch --dir new --out with-payroll.backup
key delete --filter attr.label=payroll
start_server 5
strongroom restore with-payroll.backup hsm5.example --kit new/recovery-kit --dir spare --token-file token $KIT --yes
run
@ key replicate
run
key list | grep payroll
