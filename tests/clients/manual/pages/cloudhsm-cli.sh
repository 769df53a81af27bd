add_user alice
@ cloudhsm-cli interactive
session run
await 'test -s page.step'
@ login --username
run
enter test-password
@ help key list
run
hang_up
@ configure-cli -a
strongroom up --hsms 2
means ' 10.0.' ' 127.0.'
run > configured
@ ClusterCsr.csr
cluster certificate csr --path ClusterCsr.csr
grep "Cluster key: $(run | cut -d ' ' -f 1)$" configured
