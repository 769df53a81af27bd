on_servers 1
add_user bob
for label in pay temporary; do aes_key $label; done
@ key list-deleted
run | grep kept-until
@ key undelete
run
key list | grep pay
@ cloudhsm-cli user
as_admin run
@ deletion-policy
as_admin run
@ key purge
key list | grep pay
key delete --filter attr.label=temporary
as_admin run
