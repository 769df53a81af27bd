on_servers
@ join-policy set
add_user second admin
as_admin run
fails 'approval of 0 of 2' add_server 4
fingerprint=$(strongroom status --json --dir prod | jq -er '.waiting[0].fingerprint' || true)
grep "$fingerprint" hsm4.log
means 5f0c… $fingerprint
@ join approve
as_admin run
CLOUDHSM_ROLE=admin CLOUDHSM_PIN=second:test-password run
strongroom add hsm4.example --dir prod --token-file token $KIT --yes
cluster join-policy set --policy owner
@ strongroom replace
stop_server 3
start_server 5
run_with $KIT --yes
key list
@ security-group set
means 10.0.0.0/16 127.0.0.0/8
as_admin run
@ cloudhsm-cli cluster
as_admin run
