on_servers
aes_key payroll
# new_tpm NUMBER: an empty swtpm behind a pseudo-terminal, which is a character device too.
new_tpm() {
    python3 - "$(mktemp -d)" "tpm$1" <<'PYTHON'
import os, pty, subprocess, sys, tty
terminal, device = pty.openpty()
tty.setraw(device)
subprocess.run(["ln", "-sf", os.ttyname(device), sys.argv[2]], check=True)
subprocess.Popen(["swtpm", "chardev", "--tpm2", "--tpmstate", f"dir={sys.argv[1]}", "--fd", str(terminal),
                  "--flags", "not-need-init,startup-clear"], pass_fds=[terminal, device])
PYTHON
}
for number in 1 2 3; do new_tpm $number; done
# The first server's TPM has the usual path.
mkdir dev
mount --rbind /dev dev
writable /dev
ln -s "$HOME"/dev/* /dev
ln -sf "$HOME/tpm1" /dev/tpmrm0
SEALS=('' tpm "tpm:device=$HOME/tpm2" "tpm:device=$HOME/tpm3")
reseal() { strongroom server reseal --now --dir hsm1 --listen 127.0.5.1 --seal tpm; }
@ server setup
for number in 1 2 3; do
    stop_server $number
    start_server $number --seal "${SEALS[$number]}" --seal-check-every 2s
    await 'strongroom status --ready --dir prod'
done
skip 'it needs systemd: tests/clients/vm runs it'
@ strongroom replace
run_with $KIT --yes
@ server reseal
reseal
skip 'it needs systemd: tests/clients/vm runs it'
@ no longer opens
new_tpm 1
await '{ strongroom status --dir prod || true; } | grep seal-failing'
run || true
reseal > /dev/null 2>&1
await '! { strongroom status --dir prod || true; } | grep seal-failing'
