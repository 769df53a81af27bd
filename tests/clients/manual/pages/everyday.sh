on_servers 1
unset STRONGROOM_CONFIG CLOUDHSM_ROLE CLOUDHSM_PIN
key_pairs alice bob carol
cp alice.pem alice.key
echo release > app.tar
@ strongroom login
run < password
@ access add
cat password password | run
@ strongroom approve
run <<< yes
@ access remove
run_with --yes
