on_empty_servers
for name in alice bob carol dave erin; do
    echo "the passphrase of $name" > $name.pass
    means "--holder $name" "--holder $name=$name.pass"
    for kit in '' kit2.; do means "--share $kit$name.share" "--share $kit$name.share=$name.pass"; done
done
OLD=(--share carol.share=carol.pass --share bob.share=bob.pass)
NEW=(--share kit2.dave.share=dave.pass --share kit2.bob.share=bob.pass)
signs_on() { await "(( \$(grep -c ^made application.log) > $(wc -l < application.log) + 3 ))"; }
@ strongroom init
run_with --admin-password-file password --user-password-file password
aes_key payroll
strongroom backup create --dir prod
@ kit check
fails 'is wrong' strongroom kit check alice.share --passphrase-file bob.pass
run_with --passphrase-file alice.pass
@ kit passphrase
printf 'caf\xc3\xa9 of alice\n' > composed.pass
run_with --passphrase-file alice.pass --new-passphrase-file composed.pass
fails 'is wrong' strongroom kit check alice.share --passphrase-file alice.pass
# Another keyboard, and a password manager.
printf 'cafe\xcc\x81 of alice \r\n' > alice.pass
sed -zi 's/\n/ /g; s/--/\xe2\x80\x94/g' alice.share
@ kit split
run
fails 'not from the same split' strongroom renew --dir prod --share spare.dave.share=dave.pass --share bob.share=bob.pass
@ strongroom restore
for number in 1 2 3; do stop_server $number; start_server $((number + 3)); done
rm -r prod
cp carol.share again.share
fails 'needs 2 of its 3 holders' strongroom restore ./backups hsm4.example --dir prod --token-file token --yes \
    --share carol.share=carol.pass --share again.share=carol.pass
run_with --yes
key list | grep payroll
cp prod/client.json application.json
STRONGROOM_CONFIG=$HOME/application.json STRONGROOM_PKCS11=$ROOT/target/release/libstrongroom_pkcs11.so \
    python3 "$ROOT"/tests/clients/servers/application.py 0 "$CLOUDHSM_PIN" > application.log 2>&1 &
application=$!
await 'grep ^made application.log'
cp -a prod taken
@ revoke olga
stop_server 6
run
start_server 6
# First at the server that was down.
cp -a olga olga-at-6
jq '.hsms |= map(select(tostring | contains("hsm6.example")))' olga/region.json > olga-at-6/region.json
for dir in olga-at-6 olga; do fails 'operator:olga is revoked' strongroom backup create --dir $dir; done
await 'strongroom status --dir prod'
@ revoke shared
run
fails 'operator:shared is revoked' strongroom backup create --dir taken
strongroom backup fetch --dir prod --out old.backup
@ --out kit2
run
signs_on
for config in taken prod; do STRONGROOM_CONFIG=$HOME/$config/client.json key list | grep payroll; done
strongroom status --dir prod | grep 'the last connected at'
cp prod/client.json next.json
mv next.json application.json
@ --finish
run_with --yes
# The program must connect to each server again.
strongroom upgrade --dir prod
signs_on
kill $application
test -z "$(grep -v ^made application.log)"
# What Carol and Olga still have, with the help of one more holder.
start_server 7
strongroom backup fetch --dir prod --out new.backup
fails 'has replaced the kit' strongroom renew --dir prod "${OLD[@]}"
for command in renew 'add hsm7.example --token-file token --yes' 'unlock admin --reset-password --new-password-file password' \
    'credential add carol --role operator --out carol' 'kit rotate --out thief --no-holders --new-passphrase-file passphrase'; do
    read -ra words <<< "$command"
    fails 'another recovery kit' strongroom "${words[@]}" --dir taken "${OLD[@]}"
done
fails 'another recovery kit' strongroom status --dir olga
fails 'newest kit' strongroom restore new.backup hsm7.example --dir stolen --token-file token --yes "${OLD[@]}"
fails 'not from the same' strongroom renew --dir prod --share carol.share=carol.pass --share kit2.bob.share=bob.pass
STRONGROOM_CONFIG=$HOME/taken/client.json fails 'kit rotate' key list
for backup in old new; do strongroom backup drill $backup.backup --dir prod "${NEW[@]}"; done
@ audit export
strongroom credential add vera --role viewer --out vera --dir prod "${NEW[@]}"
export CLOUDHSM_ROLE=admin CLOUDHSM_PIN=admin:test-password
run
strongroom audit verify --dir prod prod/audit/*.audit
strongroom audit export --archive archive --dir prod
strongroom report archive --dir prod --json > report.json
for text in '2 of 3 holders: alice, bob, dave' 'vera has a named credential' owner:alice+bob; do grep -qF "$text" report.json; done
@ audit query
run | grep server-create-backup
@ --reset-password
echo 'new-password ' > new-password
fails 'ends with a blank' run_with --new-password-file new-password
echo new-password > new-password
fails 'only admins' strongroom unlock crypto_user --reset-password --new-password-file new-password --dir prod "${NEW[@]}"
run_with --new-password-file new-password
CLOUDHSM_PIN=admin:new-password cloudhsm-cli user create --username after --role crypto-user --password test-password
