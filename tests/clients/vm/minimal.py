"""Debian 12's kernel with little but BusyBox: an ordinary user signs with a region, a server and both local tokens."""

import os

import debian
import first_use
from containers.runner import isolate
from guest import INSTRUCTION_CLOCK, Guest, busybox_root
from harness import finish

kernel = debian.Kernel("bookworm")
isolate()
os.chdir(os.environ["WORK_DIR"])
root = busybox_root()
first_use.add_programs(root)
guest = Guest(kernel, root, options=INSTRUCTION_CLOCK)
assert guest.run("uname -r").startswith("6.1.")
assert "landlock" in guest.run("mount -t securityfs securityfs /sys/kernel/security; cat /sys/kernel/security/lsm")
first_use.assert_is_unprivileged(guest)
# slow_disk.py has the default of three HSMs and a gateway, which takes minutes under emulation.
first_use.up_signs(guest, "--hsms 1 --no-kms")
first_use.init_signs(guest)
first_use.local_tokens_sign(guest)
finish("minimal")
