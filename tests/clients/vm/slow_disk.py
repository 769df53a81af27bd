"""Debian 12, with the home directory on a disk whose flushes are slow: an ordinary user signs with a region and a server."""

import os
import re

import debian
import first_use
from containers.runner import isolate
from guest import INSTRUCTION_CLOCK, USER, Guest, progress, systemd_root
from harness import finish

FLUSH_MS = 300
SYNCS = 10

kernel, system = debian.Kernel("bookworm"), debian.system("bookworm")
isolate()
os.chdir(os.environ["WORK_DIR"])
root = systemd_root(system)
first_use.add_programs(root)
# A login would otherwise copy the higher limit of systemd's own process.
root.write("/etc/security/limits.d/memlock.conf", f"{USER} - memlock 8192\n")
guest = Guest(kernel, root, modules=["dm_delay"], options=INSTRUCTION_CLOCK)
# dm-delay takes a device, an offset and a delay for reads, for writes, and for flushes.
guest.run(f"""dmsetup create slow --noudevsync --table "0 $(blockdev --getsz /dev/vdb) delay /dev/vdb 0 0 /dev/vdb 0 0 /dev/vdb 0 {FLUSH_MS}"
              dmsetup mknodes; mount /dev/mapper/slow /home/{USER}; chown {USER}: /home/{USER}""")
seconds = float(re.search(r"([\d.]+) s,", guest.run_as_user(f"dd if=/dev/zero of=probe bs=4k count={SYNCS} oflag=sync"))[1])
assert seconds * 1000 >= SYNCS * FLUSH_MS, "the disk is not slow"
progress(f"a synchronous write takes {seconds * 1000 / SYNCS:.0f} ms")
first_use.assert_is_unprivileged(guest)
print(first_use.up_signs(guest))
first_use.init_signs(guest)
finish("slow_disk")
