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
@ --dir new --token-file
fails 'still runs on' strongroom restore newest.backup hsm4.example --kit prod/recovery-kit --dir new --token-file token $KIT --yes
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
@ --dir staging
# `prod` is the cluster that the key holders have restored.
rm -r prod backups/*
mv new prod
key() { STRONGROOM_CONFIG=$HOME/prod/client.json cloudhsm-cli key "$@"; }
strongroom backup create --dir prod
start_server 4
run_with $KIT --yes
STRONGROOM_CONFIG=$HOME/staging/client.json cloudhsm-cli key list | grep payroll
@ backup find
destroy_payroll() { key delete --filter attr.label=payroll; as_admin key purge --filter attr.label=payroll; }
strongroom backup fetch --dir prod --out older.backup
destroy_payroll
run | grep 'missing in the cluster'
@ backup rescue
run_with $KIT --yes --admin-password-file password
key list | grep payroll
@ --replicate-to
destroy_payroll
start_server 5
run_with $KIT --yes
@ key replicate
run
key list | grep payroll
