add_user alice
add_user bob
CLOUDHSM_PIN=alice:test-password
means alice:… $CLOUDHSM_PIN
restore $(strongroom backup create)
aes_key payroll
key rotate --filter attr.label=payroll
@ key replicate
await_clone
configure-cli add-cluster --cluster-id $CLONE --hsm-ca-cert customerCA.crt > /dev/null
means cluster-1234abcdefg $CLUSTER_ID
means cluster-2345bcdefgh $CLONE
run
