# Sections of docs/manual/control-plane/control.md: Terraform
block hcl provider > main.tf
export CHECKPOINT_DISABLE=1 TF_CLI_ARGS_init=-plugin-dir=$PROVIDERS
@ terraform apply
run <<< yes
@ cluster activate
printf 'test-password\ntest-password\n' | run
@ terraform destroy
strongroom status --json | jq -e '.clusters[0].hsms | map(.state) == ["ACTIVE", "ACTIVE", "ACTIVE"]'
run <<< yes
strongroom status --json | jq -e '.clusters == []'
