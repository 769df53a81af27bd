# Sections of docs/manual/operate/kubernetes.md: Run a region in Docker; Three servers with Docker Compose
# The container publishes its ports on this machine's.
strongroom down
unset "${!STRONGROOM_@}" "${!CLOUDHSM_@}" "${!AWS_ENDPOINT_URL@}" AWS_ACCESS_KEY_ID AWS_SECRET_ACCESS_KEY
rm customerCA.*
# Podman takes Docker's commands, and needs no daemon.
# The container gets no cgroup, so the host's layout of them must not matter.
overlay /etc /var
writable /run /sys/fs/cgroup
export CONTAINERS_CONF=~/containers.conf
cat > $CONTAINERS_CONF <<END
[containers]
cgroups = "disabled"
netns = "slirp4netns"
default_ulimits = []
log_driver = "k8s-file"
[engine]
cgroup_manager = "cgroupfs"
events_logger = "file"
lock_type = "file"
END
[ -z "${COMPOSE:-}" ] || printf '[network]\nnetwork_backend = "netavark"\n' >> $CONTAINERS_CONF
docker() {
    if [ "$1" = compose ]; then
        DOCKER_HOST=unix:///run/podman.sock $COMPOSE "${@:2}"
    else
        podman --root ~/containers --storage-driver vfs "$@"
    fi
}
has_compose() { [ -n "${COMPOSE:-}" ] || ! skip "a long form"; }
means ' target/dist' " $ROOT/target/dist"
means amd64 "$(dpkg --print-architecture)"
@ docker run
run
await 'docker exec hsm strongroom container health'
@ aws kms
run
aws cloudhsmv2 describe-clusters | grep ACTIVE > /dev/null
@ strongroom console
curl -f "$(run)"
@ docker stop
run
[ "$(docker inspect --format '{{.State.ExitCode}}' hsm)" = 0 ]
docker rm hsm
@@ mkdir -m 700 secrets
if has_compose; then
    sed -i /slirp4netns/d $CONTAINERS_CONF
    docker system service --time 0 unix:///run/podman.sock &
    await 'test -S /run/podman.sock'
    mkdir hsm
    cd hsm || exit
    cp "$ROOT/deploy/compose/compose.yaml" .
    docker compose config --quiet
    means 'docker compose logs init' "await 'docker compose logs init | grep Ready'"
    run
fi
@@ docker volume rm
if has_compose; then
    run
    test -s recovery-kit
    : > secrets/passphrase
fi
@@ docker compose down
if has_compose; then
    run
    docker compose up -d
    await 'docker compose logs init | grep "nothing was changed"'
    await 'docker compose run --rm init status'
    await 'cloudhsm-cli key list | grep first'
    docker compose exec -T hsm2 strongroom container health
    docker compose down
fi
