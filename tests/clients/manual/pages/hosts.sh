writable /etc/default /etc/systemd/system /var/lib
without_systemd
cp $ROOT/deploy/systemd/strongroom-host.service /etc/systemd/system
ip link add eth0 type veth peer name switch
ip address add 10.0.1.9/24 dev eth0
ip link set eth0 up
@ systemctl
run
start_unit strongroom-host
strongroom control --dir /var/lib/strongroom-control --region-file region/control/region.json --listen 127.0.0.2:8550 &
await 'strongroom status --dir /var/lib/strongroom-control && ss -Hltn | grep :2226'
@ host token
# One machine and one user play both parts.
means 'ssh rack-1 ' ''
means 'sudo -u strongroom ' ''
run
strongroom host list --dir /var/lib/strongroom-control | grep rack-1
