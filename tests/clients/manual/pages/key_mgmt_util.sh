add_user example_user
@ key_mgmt_util
session run
await 'test -s page.step'
@ loginHSM
run
enter test-password
@ genSymKey
run
hang_up
