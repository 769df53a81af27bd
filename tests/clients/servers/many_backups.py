"""A destination that forbids deletion collects more backups than one line of port 2226 can list."""

from pathlib import Path

import messages
from harness import finish, strongroom
from harness.servers import INIT, KIT, Server

strongroom("init", Server("--backup-to", "disk", "--backup-budget", "0"), "--dir", "prod", *INIT)
made = sorted(Path("disk").glob("*/*.backup"))
older = [made[0].with_name(f"20200101T000000.{number:05}Z-hsm-aaaaaaaaaaa.backup") for number in range(15_000)]
for file in older:
    file.touch()
listed = [line.split()[0] for line in strongroom("backup", "list", "--dir", "prod").splitlines()]
assert listed == [file.name for file in older + made], (len(listed), listed[-3:])
assert messages.BACKUP_IS_GOOD in strongroom("backup", "drill", "--dir", "prod", *KIT)
finish("many_backups")
