# Sections of docs/manual/operate/kit.md: Split the kit among several people; Give an operator a credential; When an operator leaves; When a kit holder leaves; Reset a lost admin password
on_empty_servers
for name in alice bob carol dave; do
    echo "the passphrase of $name" > $name.pass
    means "--holder $name" "--holder $name=$name.pass"
    for kit in '' kit2.; do means "--share $kit$name.share" "--share $kit$name.share=$name.pass"; done
done
OLD=(--share carol.share=carol.pass --share bob.share=bob.pass)
NEW=(--share kit2.dave.share=dave.pass --share kit2.bob.share=bob.pass)
signs_on() { await "(( \$(grep -c ^made application.log) > $(wc -l < application.log) + 3 ))"; }
@ strongroom init
run_with --admin-password-file password --user-password-file password
mute
aes_key payroll
unmute
@ kit check
run_with --passphrase-file alice.pass
mute
fails 'is wrong' strongroom kit check alice.share --passphrase-file bob.pass
cp prod/client.json application.json
STRONGROOM_CONFIG=$HOME/application.json STRONGROOM_PKCS11=$ROOT/target/release/libstrongroom_pkcs11.so \
    python3 "$ROOT"/tests/clients/servers/application.py 0 "$CLOUDHSM_PIN" > application.log 2>&1 &
application=$!
await 'grep ^made application.log'
cp -a prod taken
unmute
@ credential list
run
mute
strongroom backup create --dir olga
unmute
@ revoke olga
stop_server 3
run
mute
start_server 3
# First at the server that was down.
cp -a olga olga-at-3
jq '.hsms |= map(select(tostring | contains("hsm3.example")))' olga/region.json > olga-at-3/region.json
for dir in olga-at-3 olga; do fails 'operator:olga is revoked' strongroom backup create --dir $dir; done
await 'strongroom status --dir prod'
unmute
@ revoke shared
run
mute
fails 'operator:shared is revoked' strongroom backup create --dir taken
strongroom backup fetch --dir prod --out old.backup
unmute
@ --out kit2
run
mute
signs_on
for config in taken prod; do STRONGROOM_CONFIG=$HOME/$config/client.json key list | grep payroll; done
strongroom status --dir prod | grep 'the last connected at'
cp prod/client.json next.json
mv next.json application.json
unmute
@ --finish
run_with --yes
mute
# The program must connect to each server again.
strongroom upgrade --dir prod
signs_on
kill $application
test -z "$(grep -v ^made application.log)"
# What Carol and Olga still have, with the help of one more holder.
start_server 4
strongroom backup fetch --dir prod --out new.backup
fails 'has replaced the kit' strongroom renew --dir prod "${OLD[@]}"
for command in renew 'add hsm4.example --token-file token --yes' 'unlock admin --reset-password --new-password-file password' \
    'credential add carol --role operator --out carol' 'kit rotate --out thief --no-holders --new-passphrase-file passphrase'; do
    read -ra words <<< "$command"
    fails 'another recovery kit' strongroom "${words[@]}" --dir taken "${OLD[@]}"
done
fails 'another recovery kit' strongroom status --dir olga
fails 'newest kit' strongroom restore new.backup hsm4.example --dir stolen --token-file token --yes "${OLD[@]}"
fails 'not from the same' strongroom renew --dir prod --share carol.share=carol.pass --share kit2.bob.share=bob.pass
STRONGROOM_CONFIG=$HOME/taken/client.json fails 'kit rotate' key list
for backup in old new; do strongroom backup drill $backup.backup --dir prod "${NEW[@]}"; done
# The audit log and the report span both kits.
strongroom credential add vera --role viewer --out vera --dir prod "${NEW[@]}"
export CLOUDHSM_ROLE=admin CLOUDHSM_PIN=admin:test-password
strongroom audit export --dir prod
strongroom audit verify --dir prod prod/audit/*.audit
strongroom audit query prod/audit/*.audit --user operator:olga | grep server-create-backup
strongroom audit export --archive archive --dir prod
strongroom report archive --dir prod --json > report.json
for text in '2 of 3 holders: alice, bob, dave' 'vera has a named credential' owner:alice+bob; do grep -qF "$text" report.json; done
unmute
@ --reset-password
mute
echo 'new-password ' > new-password
fails 'ends with a blank' run_with --new-password-file new-password
echo new-password > new-password
fails 'only admins' strongroom unlock crypto_user --reset-password --new-password-file new-password --dir prod "${NEW[@]}"
unmute
run_with --new-password-file new-password
CLOUDHSM_PIN=admin:new-password cloudhsm-cli user create --username after --role crypto-user --password test-password > /dev/null
