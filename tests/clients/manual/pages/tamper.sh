# Sections of docs/manual/operate/seal.md: Zeroise an HSM
on_servers
@ zeroise
run_with $KIT
test -e hsm3/hsms/*/zeroised
@ --tamper-input
echo 0 > switch
means … '--dir guarded --listen 127.0.9.10 --provisioner hsm1/provisioner.crt'
means /sys/class/gpio/gpio17/value $PWD/switch
run 2> guarded.log &
await 'ss -Hltn | grep 127.0.9.10:2224'
echo 1 > switch
await 'grep "the secrets of this HSM are destroyed" guarded.log'
test -e guarded/zeroised
