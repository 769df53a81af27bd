ln -s "$ROOT/target" "$ROOT/README.md" .
@ cargo xtask up
means 'cargo xtask up' 'strongroom up --hsms 3'
run
@ cargo xtask test
skip "it runs this test"
@ hash-function
run
@ kill -9
killed=$(strongroom status --json | jq -r '.hsms[] | select(.role == "leader") | ."hsm-id"')
run
await "{ strongroom status || true; } | grep '$killed.*not running'"
@ sign
run | tee signature
[ "$(base64 -d signature | wc -c)" = 64 ]
@@ strongroom server
skip "the test of production.md sets up servers"
