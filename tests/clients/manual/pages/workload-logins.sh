# Sections of docs/manual/use/users.md: Logins without a password
openssl genpkey -quiet -algorithm RSA | openssl pkey -pubout -out keys.json
add_user signer
@ --issuer github
as_admin cloudhsm-cli user issuer set --name github --issuer https://token.actions.githubusercontent.com --keys keys.json > /dev/null
as_admin run | grep 'anyone who can push'
@ binding list
as_admin run | grep system:serviceaccount:shop:signer
@ cloudhsm-cli user
as_admin run
