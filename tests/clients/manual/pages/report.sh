# Sections of docs/manual/operate/audit.md: Archive the logs yourself; Make a report for PCI DSS or HIPAA
on_servers 1
export STRONGROOM_DIR=$HOME/prod
cp prod/customerCA.crt .
"$S3" -H 127.0.0.1 -p 9000 > s3.log 2>&1 &
means 2027-01-01 $(date -u +%F -d yesterday)
means 2027-03-31 $(date -u +%F -d tomorrow)
# holds SECTION CONDITION: jq's condition is true of the section's rows.
holds() { jq ".sections[] | select(.id == \"$1\") | .rows" report.json > rows; jq -e "$2" rows || { cat rows; exit 1; }; }
sign() { cloudhsm-cli crypto sign ecdsa --key-filter attr.label=signer --hash-function sha256 --data-path file; }
add_user alice
key generate-asymmetric-pair ec --curve secp256k1 --public-label public --private-label signer --private-attributes sign=true
key share --filter attr.label=signer --username alice --role crypto-user
# More keys than one page of an inventory has.
session cloudhsm-cli interactive
enter 'login --username crypto_user --role crypto-user' test-password 'key generate-symmetric aes --key-length-bytes 24 --label bulk-'{1..70}
hang_up
aes_key '<script>'
aes_key payroll
key rotate --filter attr.label=payroll
key set-rotation --filter attr.label=payroll --every 90d
sign
sign
CLOUDHSM_PIN=alice:test-password sign
# From here on, a client may repeat a slow request at another HSM, so counts are not exact.
add_server 2
add_server 3
for _ in $(seq 7); do CLOUDHSM_PIN=alice:wrong-password fails . key list; done
export CLOUDHSM_ROLE=admin CLOUDHSM_PIN=admin:test-password
@ --archive archive
run
CLOUDHSM_ROLE=crypto-user CLOUDHSM_PIN=crypto_user:test-password key delete --filter attr.label=bulk-1
run
run
@ audit verify
run
parts=(archive/*/$(hsm 0)_*)
test ${#parts[@]} = 3
independent() { /usr/bin/python3 $ROOT/docs/spec/audit-verify.py customerCA.crt archive/*/*.audit; }
independent
fails 'record 1 is missing' strongroom audit verify ${parts[2]}
sed '3s/^\([0-9]*\) [0-9]/\1 4/' ${parts[1]} > changed.audit
fails 'was changed' strongroom report changed.audit
rm ${parts[1]}
fails 'are missing' run
fails 'are missing' independent
strongroom report archive --json > report.json
holds gaps 'any(.gap | test("records [0-9]+ to [0-9]+ are missing"))'
# The HSM still has the lost file's records, so the next export fills the gap.
strongroom audit export --archive archive
run
@ --every
export AWS_ENDPOINT_URL_S3=http://127.0.0.1:9000 AWS_ACCESS_KEY_ID=AKIAARCHIVE000000000 AWS_SECRET_ACCESS_KEY=secret
CLOUDHSM_ROLE=admin CLOUDHSM_PIN=admin:wrong-password fails strongroom: run
means 1h 1s
means 'strongroom audit export' 'exec strongroom audit export'
await 'curl -sf $AWS_ENDPOINT_URL_S3'
# The bucket is missing at first: nothing is pruned, and the schedule goes on.
run > scheduled 2>&1 &
await 'grep "tries again" scheduled'
strongroom audit status | jq -se 'all(.first == 1)'
aws s3 mb s3://audit-logs
await 'test $(grep -c verified scheduled) -ge 6'
kill $!
await 'strongroom audit export --archive s3://audit-logs/hsm'
strongroom audit status | jq -se 'all(.first > 1)'
@ report.html
run
grep -q '&lt;script>' report.html
test $(grep -c '<script' report.html) = 0
grep -q 'before the end of the period' report.html
strongroom report archive --to 2020-01-01 --json > report.json
for section in changes uses failed_logins; do holds $section '. == []'; done
@ report.json
# The folder now has most records twice, and each must count once.
run
holds gaps '. == []'
for section in $(jq -r '.sections[:-1][].id' report.json); do holds $section 'all(.record // .records[0] | test("^L[0-9]+:[0-9]+$"))'; done
holds hsms 'map(.seal) == ["file", "file", "file"]'
holds duties 'length == 11 and (map(select(.in_place).control | test("add an HSM alone")) == [true])'
holds users 'any(.user == "alice" and .shared_keys == 1 and .last_login and (.can_log_in | not))'
holds keys 'any(.label == "signer" and .algorithm == "secp256k1" and .shared_with == ["alice"] and .made_inside)'
holds algorithms 'any(.algorithm == "AES-192" and .keys == 69)'
holds ages 'map(select(.label == "payroll") | [.version, .replaced, .age_in_days, .next_rotation != null]) == [[1, true, 0, false], [2, false, 0, true]]'
holds uses 'map(select(.label == "signer") | [.user, .uses]) == [["crypto_user", 2], ["alice", 1]]'
holds failed_logins 'map(select(.user == "alice").refused) | add | . >= 7 and . < 11'
holds changes 'map(select(.command == "destroy-object")) | length == (unique_by(.time) | length) and (.[0].about[0] | test("bulk-1"))'
IFS=L: read -r _ log record < <(jq -r '.[] | select(.command == "destroy-object").record' rows)
means 'hsm-…_*' "$(jq -r ".sections[-1].rows[$log - 1].hsm" report.json)_*"
means 'record 17' "record $record"
@ --record
run | grep destroy-object
