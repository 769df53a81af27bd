# Sections of docs/manual/operate/kit.md: Work with shares; Who did what
on_empty_servers 1
for name in alice bob carol dave erin; do
    echo "the passphrase of $name" > $name.pass
    means "--holder $name" "--holder $name=$name.pass"
    means "--share $name.share" "--share $name.share=$name.pass"
done
strongroom init hsm1.example --dir prod --token-file token --admin-password-file password --user-password-file password \
    --holder alice=alice.pass --holder bob=bob.pass --holder carol=carol.pass --threshold 2
for name in alice bob carol; do mv prod/recovery-kit.$name.share $name.share; done
aes_key payroll
strongroom backup create --dir prod
@ kit passphrase
printf 'caf\xc3\xa9 of alice\n' > composed.pass
run_with --passphrase-file alice.pass --new-passphrase-file composed.pass
mute
fails 'is wrong' strongroom kit check alice.share --passphrase-file alice.pass
# Another keyboard, and a password manager.
printf 'cafe\xcc\x81 of alice \r\n' > alice.pass
sed -zi 's/\n/ /g; s/--/\xe2\x80\x94/g' alice.share
unmute
@ kit split
run
mute
fails 'not from the same split' strongroom renew --dir prod --share spare.dave.share=dave.pass --share bob.share=bob.pass
unmute
@ strongroom restore
mute
stop_server 1
for number in 4 5 6; do start_server $number; done
rm -r prod
cp carol.share again.share
fails 'needs 2 of its 3 holders' strongroom restore ./backups hsm4.example --dir prod --token-file token --yes \
    --share carol.share=carol.pass --share again.share=carol.pass
unmute
run_with --yes
key list | grep payroll > /dev/null
@ audit export
mute
strongroom credential add olga --role operator --out olga --dir prod --share alice.share=alice.pass --share bob.share=bob.pass
strongroom backup create --dir olga
unmute
as_admin run
