# Sections of docs/manual/use/keys.md: Keep or purge deleted keys; Give keys a new owner
on_servers 1
add_user bob
for label in pay temporary; do aes_key $label; done
key delete --filter attr.label=temporary
@ deletion-policy
as_admin run
cluster deletion-policy show | grep 30d
@ key purge
as_admin run
@ key transfer
run | grep '"owner": "bob"'
