# Sections of docs/manual/develop/up.md: Use a local token
from_nothing
means /usr/lib/strongroom "$ROOT/target/release"
means ADMIN_PASSWORD test-password
@ cluster activate
printf 'test-password\ntest-password\n' | run
