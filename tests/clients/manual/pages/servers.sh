# $KIT holds an option and its value.
# shellcheck disable=SC2086
on_servers
printf '127.0.5.%s kms.example\n' 1 2 3 >> hosts
@ --dir hsm-data
means 192.0.2.1 127.0.5.9
means /var/backups/strongroom "$HOME/backups"
means '--seal tpm' '--seal file'
COMMAND="exec $COMMAND" run 2> hsm9.log &
await 'grep "waiting for" hsm9.log'
kill $!
wait $!
@ strongroom init
run_with $KIT --user-password-file password
@ access-key create
run_with $KIT
@ strongroom login
run < password
@ kmip client add
strongroom init hsm{1,2,3}.example --dir prod --kmip $KIT --user-password-file password > kmip.log
run_with $KIT
