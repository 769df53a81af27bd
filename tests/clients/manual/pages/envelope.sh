# Sections of docs/manual/use/kms.md: Encrypt objects for S3
block python aws_encryption_sdk > records.py
@ moto_server
run
await 'curl -s http://127.0.0.1:9000/moto-api/'
@ | strings
run > stolen
grep $MASTER_KEY stolen
[ $(grep -c blood stolen) = 0 ]
