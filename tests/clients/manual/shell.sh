# The reader's machine and shell, and the functions of pages/*.sh. pages.py runs it in namespaces of its own.
set -euo pipefail
ip link set lo up
mount --rbind /tmp /tmp
mount --bind "$HOME" "$HOME"
mount --bind -o ro "$ROOT" "$ROOT"
mount -o remount,bind,ro /
mount -t tmpfs tmpfs /dev/shm
cd "$HOME"
export AWS_EC2_METADATA_DISABLED=true

declare -A MEANINGS
# The control characters let pages.py find each block's output in the log.
begin_block() { printf '\036\n'; }
begin() { COMMAND=$1; printf '\002$ %s\003\n' "$1"; rm -f ~/page.step; }
end() { cat ~/page.step >> ~/page.done; }

# means PLACEHOLDER VALUE: fills a placeholder in, from here on.
means() { MEANINGS[$1]=$2; }

run() {
    local command=$COMMAND placeholder
    for placeholder in "${!MEANINGS[@]}"; do command=${command//"$placeholder"/"${MEANINGS[$placeholder]}"}; done
    echo ran > ~/page.step
    eval "$command"
}

# Output between `mute` and `unmute` is in the log, but is not compared with the page.
mute() { printf '\002'; }
unmute() { printf '\003\n'; }

# skip REASON
skip() { echo "not run: ${COMMAND%%$'\n'*}: $1" > ~/page.step; }

# block LANGUAGE WORDS: prints the page's block that has these words.
block() {
    awk -v start="^$1\n" -v words="$2" 'BEGIN { RS = "```" }
        sub(start, "") && index($0, words) { printf "%s", $0; found = 1; exit } END { exit !found }' "$PAGE"
}

# fails WORDS COMMAND…: the command fails, and says these words.
fails() { if "${@:2}" > ~/page.said 2>&1 || ! grep -e "$1" ~/page.said; then cat ~/page.said; echo "expected: $1"; exit 1; fi; }

# await CONDITION
await() {
    for _ in $(seq 150); do
        if eval "$1" > ~/page.awaited 2>&1; then return; fi
        sleep 0.4
    done
    echo "never true: $1"; cat ~/page.awaited; exit 1
}

# session COMMAND…: starts an interactive tool. `enter` types lines into it, and `hang_up` fails if one of them did.
session() { exec 7> >("$@"); SESSION=$!; }
enter() { printf '%s\n' "$@" >&7; }
hang_up() { exec 7>&-; wait $SESSION; }

# Some pages print commands of cloudhsm-cli without its name.
key() { cloudhsm-cli key "$@"; }
cluster() { as_admin cloudhsm-cli cluster "$@"; }

as_admin() { CLOUDHSM_ROLE=admin CLOUDHSM_PIN=admin:test-password "$@"; }
add_user() { as_admin cloudhsm-cli user create --username "$1" --role "${2:-crypto-user}" --password test-password; }
aes_key() { key generate-symmetric aes --label "$1" --key-length-bytes 32; }
hsm() { strongroom status --json | jq -r ".hsms[$1][\"${2:-hsm-id}\"]"; }
writable() { for folder; do mount -t tmpfs -o mode=755 tmpfs "$folder"; done; }

# overlay FOLDER…: the page may change them, and nobody else sees it.
overlay() {
    for folder; do
        local layer=$(mktemp -d)
        mkdir $layer/{upper,work}
        mount -t overlay -o "lowerdir=$folder,upperdir=$layer/upper,workdir=$layer/work" overlay "$folder"
    done
}

# No systemd runs here. As in a chroot, systemctl can enable a unit and ignores a reload. start_unit NAME replaces `--now`.
without_systemd() { writable /run; export SYSTEMD_OFFLINE=1; means 'enable --now' enable; }
start_unit() {
    local unit=/etc/systemd/system/multi-user.target.wants/$1.service
    systemctl is-enabled $1
    (set +u; [ ! -e /etc/default/$1 ] || . /etc/default/$1; eval "$(sed -n 's|^ExecStart=/usr/bin/||p' $unit)") &
}

# Succeeds with `cargo xtask test --full`, and otherwise skips the command.
is_long_form() { [ "${STRONGROOM_FULL:-}" = 1 ] || ! skip "a long form"; }

# Runs a command of cargo's on a private view of the repository, and copies its packages to ~/dist. It may compile, so it
# is a long form.
run_cargo() {
    is_long_form || return 0
    overlay "$ROOT" "$CARGO_HOME"
    (cd "$ROOT" && CARGO_NET_OFFLINE=true run)
    [ ! -e "$ROOT/target/dist" ] || cp -r "$ROOT/target/dist" ~
    umount "$ROOT" "$CARGO_HOME"
}

# key_pairs NAME…: NAME.pem and NAME.pub
key_pairs() {
    for name; do
        openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out $name.pem
        openssl pkey -in $name.pem -pubout -out $name.pub
    done
}

# restore BACKUP: makes the cluster $CLONE and its first HSM.
restore() {
    CLONE=$(aws cloudhsmv2 create-cluster --hsm-type hsm2m.medium --subnet-ids $SUBNET --source-backup-id $1 |
        jq -r .Cluster.ClusterId)
    await "aws cloudhsmv2 create-hsm --cluster-id $CLONE --availability-zone sr-central-1a"
}
await_clone() { await "strongroom status --dir $STRONGROOM_DIR/control/clusters/$CLONE | grep ACTIVE"; }

# The page starts without a region.
from_nothing() { :; }

on_region() {
    strongroom up --hsms 1 --test-credentials --dir region > up.log
    eval "$(strongroom env --dir region)"
    SUBNET=$(jq -r '.accounts[0].vpcs[0].subnets[0].id' region/control/region.json)
    means subnet-… $SUBNET
    means ' DIR/' " $STRONGROOM_DIR/"
    cp region/customerCA.{crt,key} .
}

# on_servers [COUNT]: the cluster `prod` of production.md, on hsm1.example and the next servers.
on_servers() {
    on_empty_servers "$@"
    strongroom init $(printf 'hsm%s.example ' $(seq "${1:-3}")) --dir prod --token-file token $KIT \
        --admin-password-file password --user-password-file password > init.log
}

on_empty_servers() {
    local numbers=$(seq "${1:-3}")
    { echo 127.0.0.1 localhost; for number in {1..9}; do echo 127.0.5.$number hsm$number.example; done; } > hosts
    mount --bind hosts /etc/hosts
    head -c 32 /dev/urandom | base64 > token
    echo correct horse battery > passphrase
    echo test-password > password
    for number in $numbers; do start_server $number; done
    export STRONGROOM_CONFIG=$HOME/prod/client.json CLOUDHSM_ROLE=crypto-user CLOUDHSM_PIN=crypto_user:test-password
}

# start_server NUMBER [OPTION…] and stop_server NUMBER. The server's directory is hsmNUMBER.
start_server() {
    strongroom server --dir hsm$1 --listen 127.0.5.$1 --token-file token --backup-to "$HOME/backups" "${@:2}" 2>> hsm$1.log &
    SERVERS[$1]=$!
    await "ss -Hltn | grep 127.0.5.$1:2226"
}
stop_server() { kill ${SERVERS[$1]}; wait ${SERVERS[$1]} || true; }
add_server() { start_server $1; strongroom add hsm$1.example --dir prod --token-file token $KIT --yes; }
server_hsm() { strongroom status --json --dir prod | jq -er ".hsms[] | select(.server == \"hsm$1.example\")[\"hsm-id\"]"; }

# run_with OPTION…: runs the command with options that answer its questions, such as $KIT and --yes.
run_with() { COMMAND="${COMMAND%% #*} $*" run; }
KIT="--passphrase-file $HOME/passphrase"

means /path/to "$ROOT/target/release"
echo something > file
