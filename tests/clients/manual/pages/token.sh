@ cluster activate
export STRONGROOM_DIR=$(mktemp -d) STRONGROOM_PERSONALITY=cloudhsm
unset STRONGROOM_SLOTS
printf 'test-password\ntest-password\n' | run
@ cloudhsm-cli interactive
run <<END
login --username admin --role admin --password test-password
user create --username user --role crypto-user --password password
END
