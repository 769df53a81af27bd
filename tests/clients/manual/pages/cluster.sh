# Sections of docs/manual/operate/servers.md: When things fail: the cut-off; Security group; Require two admins for a new server
on_servers
@ join-policy set
add_user second admin
as_admin run
fails 'approval of 0 of 2 admins' add_server 4
fingerprint=$(strongroom status --json --dir prod | jq -er '.waiting[0].fingerprint' || true)
grep "waiting to be admitted.*$fingerprint" hsm4.log
means 7698… $fingerprint
@ join approve
as_admin run
CLOUDHSM_ROLE=admin CLOUDHSM_PIN=second:test-password run > /dev/null
strongroom add hsm4.example --dir prod --token-file token $KIT --yes > add.log
@ security-group set
# The reader's laptop is in the page's network, and this one is on loopback.
means 10.0.0.0/16 127.0.0.0/8
as_admin run
@ cloudhsm-cli cluster
as_admin run
