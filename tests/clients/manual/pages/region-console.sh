# Sections of docs/manual/control-plane/control.md: The console
@ cluster.csr
CLOUDHSM_ROLE=admin CLOUDHSM_PIN=admin:test-password cloudhsm-cli cluster certificate csr --path cluster.csr
grep "cluster key fingerprint $(run | cut -d ' ' -f 1)$" region/hsms/*/hsm.log
