"""An appliance is claimed and signs with each disk controller and card that qemu emulates.

Environment: as for appliance_cluster.py.
"""

import json
import os
import subprocess
from pathlib import Path

import boto3
from appliance_guest import ApplianceGuest, configure, make_image, serve_dhcp
from containers.runner import GATEWAY, isolate
from guest import CPU, address_of, progress, wait_for_guest
from harness import finish, run
from owner import PROGRAMS, laptop

MACHINES = [
    (["ide-hd,bus=ide.0"], "e1000"),
    (["nvme,serial=1"], "e1000e"),
    (["pvscsi", "scsi-hd"], "vmxnet3"),
    (["virtio-scsi-pci", "scsi-hd"], "virtio-net-pci"),
]
S3_URL = f"http://{GATEWAY}:9000"
STRONGROOM = PROGRAMS / "strongroom"


def boot(number):
    disk_devices, card = MACHINES[number]
    disk = configure(STRONGROOM, "appliance.img", number, "--token-file", "token", "--size", "2GB", dhcp=number == 0)
    options = ["-cpu", f"{CPU},vendor=AuthenticAMD"]
    if "pvscsi" in disk_devices:
        # Debian's OVMF has no driver for it, and so gets the boot partition on a disk that is no appliance's.
        image = Path("appliance.img").read_bytes()
        Path("boot.img").write_bytes(image.replace(b"strongroom appliance configuration", b"only the boot partition is in here", 1))
        options += ["-drive", "if=none,id=boot,format=raw,file=boot.img", "-device", "virtio-blk-pci,drive=boot,bootindex=1"]
    return ApplianceGuest(disk, number, options, disk_devices=disk_devices, card=card)


def claim_and_sign(guest):
    assert guest.wait_for_server() == "new"
    output = laptop(f"""strongroom init {guest.address} --dir prod{guest.number} --token-file token --passphrase-file password \\
        --admin-password-file password --user-password-file password --appliance appliance.img --machine {guest.machine_hash()} \\
        --backup-to s3://site/{guest.number} --aws-credentials-file s3-key --s3-endpoint {S3_URL} {TIME_SERVER * (guest.number == 0)} 2>&1""")
    assert "the signature is verified" in output and "cannot load" not in guest.console(), output
    progress(f"signs with {guest.disk_devices[0]} and {guest.card}")


def status(number):
    return json.loads(laptop(f"strongroom status --json --dir prod{number} 2> /dev/null"))


def time_problems(number):
    return "".join(it["message"] for it in status(number)["problems"] if it["kind"] == "no-time-server")


TIME_SERVER = f"--time-server {GATEWAY}"
os.chdir(os.environ["WORK_DIR"])
if not Path("appliance.img").exists():
    make_image("appliance", PROGRAMS)
isolate()
Path("token").write_text("a token of enough characters\n")
Path("password").write_text("a-long-test-password\n")
Path("s3-key").write_text(f"export AWS_ACCESS_KEY_ID=AKIAEXAMPLE\nexport AWS_SECRET_ACCESS_KEY={'b' * 40}\n")
subprocess.Popen([os.environ["S3"], "-H", GATEWAY, "-p", "9000"], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
serve_dhcp(address_of(0), "option mtu 1460")
guests = [boot(0), boot(1)]
guests[0].wait_for_console("appliance: MTU 1460")
boto3.client("s3", "us-east-1", endpoint_url=S3_URL, aws_access_key_id="any", aws_secret_access_key="any").create_bucket(Bucket="site")
for guest in guests:
    claim_and_sign(guest)

measured = json.loads(run(STRONGROOM, "appliance", "measure", "--json", "appliance.img"))
[member] = status(0)["appliances"]["verified"]
assert (member["kernel"], member["packages-date"]) == (measured["kernel"], measured["packages-date"]), member
assert f"kernel {measured['kernel']}, packages of {measured['packages-date']}" in laptop(f"strongroom logs {address_of(0)} --dir prod0")
assert "has no time server" in time_problems(1)
guests[1].cut_power()
for number in [2, 3]:
    claim_and_sign(guest := boot(number))
    guest.cut_power()
wait_for_guest("status reports the silent time server", lambda: "no time server answers" in time_problems(0))
finish("appliance_devices")
