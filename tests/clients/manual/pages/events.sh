# Sections of docs/manual/control-plane/control.md: Events, logs and metrics
@ filter-log-events
await 'run | grep CN_CREATE_USER'
@ validate-logs
# The control plane delivers and signs when it stops. bucket.py serves its folder as a bucket.
strongroom down
strongroom up
PYTHONPATH=$ROOT/tests/clients/control python -uc \
    'import bucket, signal; print(bucket.serve("region/control/trail")); signal.pause()' > s3 &
await 'test -s s3'
means REGION:ACCOUNT $AWS_REGION:111122223333
means 2026-12-01 $(date -ud yesterday +%F)
AWS_ENDPOINT_URL_S3=$(cat s3) run | grep 'log files valid'
