strongroom down
export STRONGROOM_DIR=$HOME/emulator
strongroom up --kms-emulator --hsms 1 > up.log
eval "$(strongroom env)"
block yaml BackingKeys > seed.yaml
@ sops encrypt
export AWS_ACCESS_KEY_ID=test AWS_SECRET_ACCESS_KEY=test
run
@ sops decrypt
[ "$(grep -c swordfish secrets.yaml)" = 0 ]
run | grep swordfish
jq -se 'map(select(.eventName == "Decrypt").userIdentity.arn) == ["arn:aws:iam::000000000000:role/deploy"]' emulator/kms/events/*
