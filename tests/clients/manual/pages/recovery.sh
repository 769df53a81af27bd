@ recovery-keys set
key_pairs a b c
as_admin run
