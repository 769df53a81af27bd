@ cloudhsm_mgmt_util
session run
await 'test -s page.step'
@ loginHSM
run
enter test-password
@ createUser
run
enter test-password test-password y
hang_up
