means 'sudo -u strongroom ' ''
overlay /etc /usr /var
without_systemd
@ apt install
cp $ROOT/target/dist/*.deb .
means amd64 $(dpkg --print-architecture)
# Neither the archive's lists nor an index of manual pages is needed.
rm -rf /var/lib/apt/lists/* /var/lib/man-db/auto-update
run
hash -p /usr/bin/strongroom strongroom
@@ /opt/cloudhsm
writable /opt
run
umount /opt
@ systemctl enable
echo 'UP_OPTIONS="--hsms 1 --address 127.0.9.10"' > /etc/default/strongroom
run
start_unit strongroom > service.log
await 'grep "Ready after" service.log'
@@ systemd-creds
# swtpm stands in for the machine's TPM, and this script for systemd.
for port in 2321 2331; do
    mkdir tpm$port
    swtpm socket --tpm2 --tpmstate dir=$HOME/tpm$port --server type=tcp,port=$port --ctrl type=tcp,port=$((port + 1)) \
        --flags not-need-init,startup-clear --daemon
done
systemd-creds() { command systemd-creds --with-key=tpm2 --tpm2-device=swtpm:host=127.0.0.1,port=${TPM:-2321} "$@"; }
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
