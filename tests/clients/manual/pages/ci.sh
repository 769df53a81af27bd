# Sections of docs/manual/develop/kms-emulator.md: Use the emulator in CI
from_nothing
@ strongroom down --dir kms
run
# The image's command. An engine forwards a published port to the container's own address.
ip address add 192.0.2.1/32 dev lo
block yaml BackingKeys > seed.yaml
STRONGROOM_KMS_EMULATOR=1 STRONGROOM_KMS_SEED=seed.yaml strongroom container --dir image &
await 'curl -f http://192.0.2.1:8551/ping'
aws kms describe-key --key-id alias/testing --endpoint-url http://192.0.2.1:8551
await 'strongroom status --ready --dir image'
strongroom down --dir image
