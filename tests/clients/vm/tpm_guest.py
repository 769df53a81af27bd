"""A guest whose TPM is swtpm. Its system needs udev."""

import subprocess

from guest import Guest
from harness import wait_for


class GuestWithTpm(Guest):
    """After a change of `tpm_state`, it powers on with another TPM. `firmware` are qemu's options for that."""

    tpm_state, tpm = "tpm", None

    def __init__(self, kernel, root, firmware=(), **more):
        self.firmware = firmware
        for unit in ["systemd-udevd.service", "systemd-udev-trigger.service"]:
            root.link(f"/usr/lib/systemd/system/sysinit.target.wants/{unit}", f"../{unit}")
        # Other devices would only cost time.
        root.write("/etc/systemd/system/systemd-udev-trigger.service.d/tpm.conf",
                   "[Service]\nExecStart=\nExecStart=udevadm trigger --action=add --subsystem-match=tpmrm\n")
        super().__init__(kernel, root, **more)

    def power_on(self):
        if self.tpm:
            self.tpm.kill()
            self.tpm.wait()
        state, socket = self.files / self.tpm_state, self.files / "tpm.sock"
        state.mkdir(exist_ok=True)
        socket.unlink(missing_ok=True)
        self.tpm = subprocess.Popen(["swtpm", "socket", "--tpm2", "--tpmstate", f"dir={state}", "--ctrl", f"type=unixio,path={socket}"])
        wait_for("swtpm listens", socket.exists)
        self.options = [*self.firmware, "-chardev", f"socket,id=t,path={socket}", "-tpmdev", "emulator,id=tpm,chardev=t", "-device", "tpm-tis,tpmdev=tpm"]
        super().power_on()

    def cut_power(self):
        # First, or swtpm would shut its TPM down in order.
        self.tpm.kill()
        super().cut_power()
