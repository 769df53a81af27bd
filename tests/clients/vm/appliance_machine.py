"""One unclaimed appliance: its build, both ways to its address, a power cut, the power button, a damaged seal, another TPM, and qcow2."""

import filecmp
import os
from pathlib import Path

from appliance_guest import ApplianceGuest, configure, make_image, serve_dhcp
from containers.runner import isolate
from guest import address_of, progress
from harness import finish, wait_for

STRONGROOM = Path(os.environ["STRONGROOM"])
# The sealed key, and the volume's beginning with its journal.
COMPARED_BYTES = 256 << 20
SECOND_SEAL_OFFSET = 3 << 20


def head(disk):
    with open(disk, "rb") as file:
        return file.read(COMPARED_BYTES)


def write(disk, offset, data):
    with open(disk, "r+b") as file:
        file.seek(offset)
        file.write(data)


def acknowledgements():
    return Path("udhcpd.log").read_text().count("sending ACK")


os.chdir(os.environ["WORK_DIR"])
if not Path("appliance.img").exists():
    make_image("appliance", STRONGROOM.parent)
make_image("again", STRONGROOM.parent)
assert all(filecmp.cmp(f"appliance.{it}", f"again.{it}", shallow=False) for it in ["img", "qcow2"])
progress("two builds gave the same bytes")
isolate()

Path("token").write_text("a token of enough characters\n")
guest = ApplianceGuest(configure(STRONGROOM, "appliance.img", 0, "--token-file", "token"))
assert guest.wait_for_server() == "new"
machine = guest.machine_hash()
assert "token" not in guest.console().partition("starting the server")[0]
progress("formatted 32 GB, and serves on the configured address")

guest.cut_power()
assert not any(head(guest.disk)[2 << 20:4 << 20]), "an unclaimed machine has a seal on its disk"
write(guest.disk, SECOND_SEAL_OFFSET, b"\xff\xff")
before = head(guest.disk)
guest.power_on()
assert guest.wait_for_server() == "locked" and guest.machine_hash() == machine
guest.wait_for_console("the volume stays shut: .*damaged")
guest.press_power_button()
assert head(guest.disk) == before
progress("stays shut with a damaged seal")

# The same disk, with the configuration of one that has neither address nor token.
write(guest.disk, 0, head(configure(STRONGROOM, "appliance.img", 1, dhcp=True))[:4 << 20])
dhcp = serve_dhcp(address_of(0), "option lease 10")
guest.tpm_state = "other"
guest.power_on()
assert guest.wait_for_server() == "new" and guest.machine_hash() != machine
assert len(guest.printed_token()) == 32
assert head(guest.disk)[128 << 20:] != before[128 << 20:], "an unclaimed server kept its volume"
progress("is new again under another TPM, and got its address by DHCP")

guest.cut_power()
guest.disk = Path("again.qcow2").resolve()
guest.power_on()
assert guest.wait_for_server() == "new" and len(guest.printed_token()) == 32
progress("the qcow2 image boots without a configuration")

earlier = acknowledgements()
wait_for("two renewals", lambda: acknowledgements() >= earlier + 2)
assert "gave up the address" not in guest.console()
dhcp.kill()
guest.wait_for_console("gave up the address")
assert not guest.listens()
guest.press_power_button()
assert "the volume is closed" in guest.console() and "is killed" not in guest.console()
progress("renewed its lease, let it expire, and shut down on the power button")
finish("appliance_machine")
