add_user batch
@ set-cap
as_admin run
