means 'sudo -u strongroom ' ''
writable /var/lib
@ apt install
skip "changes the machine; a long form of packages.rs installs the package in a clean Debian"
@@ /opt/cloudhsm
writable /opt
run
umount /opt
@ systemctl enable
skip "needs systemd"
strongroom up --dir /var/lib/strongroom --hsms 1 --address 127.0.9.10
@@ systemd-creds
# swtpm stands in for the machine's TPM, and this script for systemd.
for port in 2321 2331; do
    mkdir tpm$port
    swtpm socket --tpm2 --tpmstate dir=$HOME/tpm$port --server type=tcp,port=$port --ctrl type=tcp,port=$((port + 1)) \
        --flags not-need-init,startup-clear --daemon
done
systemd-creds() { command systemd-creds --with-key=tpm2 --tpm2-device=swtpm:host=127.0.0.1,port=${TPM:-2321} "$@"; }
systemctl() { :; }
means ' /etc/' ' etc/'
run
mkdir credentials
load() { systemd-creds decrypt {etc/credstore.encrypted,credentials}/strongroom-passphrase; }
TPM=2331 fails TPM load
for start in first second; do
    load
    CREDENTIALS_DIRECTORY=$HOME/credentials strongroom hsm --local --foreground --idle-seconds 1 --dir sealed --seal passphrase
    rm credentials/*
done
@ cargo install
skip "needs the internet; packages.rs runs the program alone"
@@ docker load
skip "needs a container engine; packages.rs runs the image without one"
@ tar -xzf
ln -s $ROOT/target/dist/*.tar.gz .
means x86_64 $(uname -m)
run
