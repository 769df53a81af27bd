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
skip "needs systemd and the machine's credential key"
@ cargo install
skip "needs the internet; packages.rs runs the program alone"
@@ docker load
skip "needs a container engine; packages.rs runs the image without one"
@ tar -xzf
ln -s $ROOT/target/dist/*.tar.gz .
means x86_64 $(uname -m)
run
