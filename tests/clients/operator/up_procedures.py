"""The procedures that only a region of `up` has."""

import shutil

from harness import shell
from procedures import runs


@runs("kmip rotate-ca")
def rotate_the_kmip_ca(region, terminal, random):
    directory = f"--dir {region.directory}"
    terminal.run(f"kmip rotate-ca --out {terminal.name}.both {directory}")
    shutil.copy(f"{terminal.name}.both", "db/ca.crt")
    terminal.expect(region.failing_services(), [])
    terminal.run(f"kmip rotate-ca --finish --out {terminal.name}.new {directory}")
    terminal.run(f"down {directory}")
    terminal.run(f"up {directory}")
    shutil.copy(f"{terminal.name}.new", "db/ca.crt")
    terminal.expect_soon(region.failing_services, [])


@runs("accept-loss")
def accept_older_disks(region, terminal, random):
    """All disks go back to a snapshot. Only the key that was made after it may be lost."""
    directory, hsms = f"--dir {region.directory}", f"{region.directory}/hsms"
    region.ledger.stop_application()
    terminal.run(f"down {directory}")
    shell(f"cp -a {hsms} {terminal.name}")
    terminal.run(f"up {directory}")
    terminal.make_key()
    terminal.run(f"down {directory}")
    shell(f"rm -r {hsms}; mv {terminal.name} {hsms}")
    terminal.refused(f"up {directory}", "accept-loss")
    terminal.run(f"accept-loss {' '.join(hsm.id for hsm in region.members)} {directory}")
    terminal.run(f"up {directory}")
    terminal.expect(terminal.check_values(), [])
    region.ledger.start_application(region.client_config())


PROCEDURES = [rotate_the_kmip_ca, accept_older_disks]
