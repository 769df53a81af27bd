ln -s "$ROOT/target" "$ROOT/README.md" .
@ cargo xtask up
means 'cargo xtask up' 'strongroom up --hsms 3'
run
@ cargo xtask test
skip "it runs this test"
@ kill -9
killed=$(strongroom status --json | jq -r '.hsms[0]."hsm-id"')
run
await "{ strongroom status || true; } | grep '$killed.*not running'"
@@ strongroom server
skip "the test of production.md sets up servers"
