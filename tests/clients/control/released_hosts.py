"""A release's agent and control plane with today's, both ways. Environment: RELEASED, that release's program."""

import os

os.environ["SUBNETS"] = "10.0.1.0/24,10.0.2.0/24,10.0.3.0/24"

import shutil

import region
from harness import finish, wait_for
from machines import *
import messages

RELEASED, FLEET = os.environ["RELEASED"], os.path.join(DIR, "fleet")


def restarted_hsm(*options):
    """Reboots the host, and waits until its HSM serves."""
    host.power_off()
    host.start(*options)
    wait_for("its start", lambda: run_tool("status", "--dir", os.path.join(DIR, "region/control/clusters", made)).stdout.count("lag 0"))


make_switch()
write_region_file(backups={"fleet": FLEET}, hosts=[])
control, host = Control(), Host(0, program=RELEASED)
try:
    # The released agent does not report a backup key, and its HSM makes one.
    assert "too old to report its backup key" in host.enrol()
    api = client()
    made = begin_cluster(api)
    make_key("one")

    # It follows to another address.
    host.power_off()
    host.move("10.0.1.9", "10.0.1.20", "10.0.1.21")
    host.start()
    wait_for("the new address", lambda: describe(api, made)["Hsms"][0]["EniIp"] == "10.0.1.20")
    tool("configure-cli", "-a", "10.0.1.20")

    # Today's agent takes the running HSM over, and then starts it without a control plane.
    host.kill_agent()
    host.program = STRONGROOM
    host.start()
    wait_for("its record", host.supervised)
    control.stop()
    restarted_hsm()
    assert keys() == ["one"]

    # The region's only key is on that host, so an enrolment must not make a second one.
    second = Host(1)
    try:
        ran = add(second.name, second.token())
        assert ran.returncode == 1 and "copy that one's --fleet" in ran.stderr and not os.path.exists(FLEET), ran
        shutil.copytree(host.fleet, FLEET)
        assert messages.BACKUP_KEY_RECEIVED in second.enrol()
    finally:
        second.kill_agent()
        second.holder.kill()

    # The released control plane enrols today's agent, and starts its HSM.
    host.enrol(program=RELEASED)
    region.STRONGROOM = RELEASED
    control = Control()
    region.STRONGROOM = STRONGROOM
    restarted_hsm("--no-auto-start")
    assert keys() == ["one"]
    control.stop()
finally:
    control.kill()
    end_hosts([host])
finish("released_hosts")
