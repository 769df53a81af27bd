block python aws_encryption_sdk > records.py
@ moto_server
run
await 'curl -s http://127.0.0.1:9000/moto-api/'
@ records.py get
[ "$(run)" = "blood group AB" ]
@ jq -c
run | grep '"Decrypt","arn:aws:iam::111122223333:user/admin","4711"'
@ | strings
run > stolen
grep $MASTER_KEY stolen
[ $(grep -c blood stolen) = 0 ]
