add_user kmipuser
means PASSWORD test-password
@ --listen 0.0.0.0
run &
await 'curl -sf http://127.0.0.1:18555/ping'
openssl s_client -connect 127.0.0.1:15696 -verify_hostname kmip.example -verify_return_error -CAfile app/ca.crt \
    -cert app/client.crt -key app/client.key < /dev/null
