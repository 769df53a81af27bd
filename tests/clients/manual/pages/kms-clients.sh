# Sections of docs/manual/use/kms.md: SOPS, cosign, Terraform and the S3 Encryption Client
block hcl provider > main.tf
block java Records > Records.java
ln -s $JARS lib
export CHECKPOINT_DISABLE=1 TF_CLI_ARGS_init=-plugin-dir=$PROVIDERS
strongroom up --hsms 3 > up.log
kill -9 $(hsm 0 process-id)
@ sops decrypt
[ $(grep -c swordfish secrets.yaml) = 0 ]
run | grep swordfish
@ terraform apply
run <<< yes
terraform plan -detailed-exitcode
@ terraform destroy
run <<< yes
@ java -cp
# Without this change moto's server sends "100 Continue" twice.
"$(dirname "$(command -v moto_server)")/python" -c 'import http.server, moto.server
http.server.BaseHTTPRequestHandler.handle_expect_100 = lambda self: True
moto.server.main(["-p", "9000"])' 2> moto.log &
printf '[profile storage]\naws_access_key_id = trial\naws_secret_access_key = trial\n' > aws.config
s3() { aws --endpoint-url http://127.0.0.1:9000 --region us-east-1 s3 "$@"; }
await 's3 mb s3://records'
AWS_CONFIG_FILE=aws.config run | grep "blood group 0"
s3 cp s3://records/4712 stolen
[ $(grep -c blood stolen) = 0 ]
