# Sections of docs/manual/use/clients.md: AWS Lambda
@ cargo xtask
run_cargo
@ aws lambda
# moto stands in for AWS.
if is_long_form; then
    $S3 -p 5000 > moto.log 2>&1 &
    await 'curl -s 127.0.0.1:5000'
    means target/dist dist
    means x86_64 $(uname -m)
    AWS_ENDPOINT_URL_LAMBDA=http://127.0.0.1:5000 AWS_REGION=us-east-1 AWS_DEFAULT_REGION=us-east-1 run > layer.json
    [ $(jq .Content.CodeSize layer.json) = $(stat -c %s dist/*-lambda-*.zip) ]
fi
