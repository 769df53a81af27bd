"""Runs functions on the Lambda layer, checks their signatures and memory, and prints their times.

Usage, as root: run.py STRONGROOM LAYER ROUNDS. It makes namespaces of its own, with a region in them.

A function runs as `nobody` in a read-only root folder with the layer in /opt. Between invocations it is frozen, and its
connections die without its knowledge: the network answers their next packet with a reset, or with nothing.
"""

import os
import re
import select
import shutil
import signal
import statistics
import subprocess
import sys
import tempfile
import time
import zipfile
from pathlib import Path

# `cargo xtask bench lambda` starts this script without PYTHONPATH.
sys.path.append(str(Path(__file__).resolve().parents[1]))
from harness import execute, run, shell  # noqa: E402

HERE = Path(__file__).resolve().parent
MEMORY_BYTES = 128_000_000
PAUSE_SECONDS = 2.2
DEATHS = ["reject with tcp reset", "drop"]
VARIABLES = {"STRONGROOM_CONFIG": "/var/task/client.json", "CLOUDHSM_PIN": "crypto_user:test-password",
             "OPENSSL_CONF": "/opt/etc/strongroom/openssl.cnf", "PATH": "/usr/bin:/usr/sbin"}
JDK = Path(shutil.which("java")).resolve().parents[1]
# A JVM reserves far more addresses than it uses, so it is told the limit instead. Every function's peak is checked.
JAVA = (f"{JDK}/bin/java --enable-native-access=ALL-UNNAMED -XX:MaxRAM={MEMORY_BYTES} -XX:+UseSerialGC -XX:TieredStopAtLevel=1 "
        "-cp /var/task/function.jar:/opt/java/lib/strongroom-jce.jar")
FUNCTIONS = {
    "PKCS#11": f"prlimit --as={MEMORY_BYTES} /var/task/pkcs11",
    "OpenSSL": f"prlimit --as={MEMORY_BYTES} /var/task/openssl",
    "Java": f"{JAVA} Function",
    "Java, AOT cache": f"{JAVA} -XX:AOTMode=on -XX:AOTCache=/var/task/function.aot Function",
}


def prepare(strongroom, layer):
    zipfile.ZipFile(layer).extractall("root/opt")
    shell(f"""
    ip link set lo up
    mkdir -p root/var/task root/tmp
    {strongroom} up --hsms 1 --no-kms --test-credentials --dir region
    eval "$({strongroom} env --dir region)"
    key="{strongroom} cloudhsm-cli key"
    $key generate-asymmetric-pair rsa --modulus-size-bits 2048 --public-exponent 65537 --public-label public \
        --private-label signer --private-attributes sign=true
    $key generate-file --encoding pem --filter attr.label=public --path public.pem
    $key generate-file --encoding reference-pem --filter attr.label=signer --path root/var/task/signer.key
    install -m 644 region/customerCA.crt root/var/task
    jq '.clusters[0].cluster.hsm_ca_file = "customerCA.crt" | del(.logging)' region/client.json > root/var/task/client.json
    for name in pkcs11 openssl; do
        cc -Wall -Werror -I /usr/include/p11-kit-1/p11-kit -o root/var/task/$name {HERE}/$name.c -Wl,--as-needed -lcrypto
    done
    javac -cp 'root/opt/java/lib/*' -d . {HERE}/*.java
    jar -cf root/var/task/function.jar *.class
    chmod -R a+rX root
    mount --bind root root
    for folder in /usr /lib* /etc /proc /dev {JDK}; do mkdir -p root$folder; mount --bind -o ro $folder root$folder; done
    nft 'add table ip pause; add chain ip pause dead {{ type filter hook input priority 0; }}'
    """)
    training = f"chroot root {JAVA} -XX:AOTCacheOutput=/var/task/function.aot Function"
    run(*training.split(), env=VARIABLES, inherit_env=False, input=b"x", text=False)
    shell("mount -o remount,bind,ro root")


def start(command):
    return subprocess.Popen(["chroot", "--userspec=65534:65534", "root", *command.split()], env=VARIABLES,
                            stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0)


def empty_java_ms():
    begin = time.perf_counter()
    with start(f"{JAVA} Empty") as java:
        assert java.stdout.read(1) == b"\n"
        return 1000 * (time.perf_counter() - begin)


def invoke(function, begin):
    """Milliseconds from `begin` to a signature."""
    event = os.urandom(1)
    function.stdin.write(event)
    # Shorter than the client's own time-out for an answer, after which it would try another connection anyway.
    assert select.select([function.stdout], [], [], 45)[0], "the function hangs"
    elapsed = time.perf_counter() - begin
    Path("signature").write_bytes(function.stdout.read(256))
    Path("event").write_bytes(event)
    shell("openssl dgst -sha256 -verify public.pem -signature signature event")
    return 1000 * elapsed


def pause(functions, death):
    for function in functions:
        function.send_signal(signal.SIGSTOP)
        ports = re.findall(rf":(\d+) +\S+:2223 .*pid={function.pid},", shell("ss -Htnp"))
        assert ports, "the function has no connection"
        ports = "{" + ",".join(ports) + "}"
        shell(f"nft 'add rule ip pause dead tcp sport {ports} tcp dport 2223 {death}'")
    time.sleep(PAUSE_SECONDS)


def one_round():
    """For each function: its times after the start and after each kind of pause, then its peak memory in MB."""
    figures = {}
    for command in FUNCTIONS.values():
        begin = time.perf_counter()
        function = start(command)
        figures[function] = [invoke(function, begin)]
    for death in DEATHS:
        pause(figures, death)
        for function, row in figures.items():
            begin = time.perf_counter()
            function.send_signal(signal.SIGCONT)
            row.append(invoke(function, begin))
    for function, row in figures.items():
        peak = 1024 * int(re.search(r"VmHWM:\s+(\d+)", Path(f"/proc/{function.pid}/status").read_text())[1])
        assert peak < MEMORY_BYTES, (function.args, peak)
        row.append(peak / 1e6)
        function.kill()
        function.wait()
    shell("nft flush chain ip pause dead")
    return figures.values()


def main():
    strongroom, layer, rounds = *map(os.path.abspath, sys.argv[1:3]), sys.argv[3]
    if "--inside" not in sys.argv:
        apart = ["unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]
        with tempfile.TemporaryDirectory() as folder:
            again = [sys.executable, HERE / "run.py", strongroom, layer, rounds, "--inside"]
            sys.exit(execute(*apart, *again, cwd=folder, stdout=None, stderr=None, start_new_session=False).returncode)
    os.environ["PATH"] += ":/usr/sbin"
    prepare(strongroom, layer)
    print(f"The layer has {os.path.getsize(layer) / 1e6:.1f} MB. Median (highest) of {rounds} rounds:\n")
    print("| client | HSMs | after the start, ms | after resets, ms | after silent loss, ms | memory, MB |\n" + "|---" * 6 + "|")
    for hsms in [1, 3]:
        shell(f"{strongroom} up --hsms {hsms} --no-kms --dir region")
        for name, *rows in zip(FUNCTIONS, *(one_round() for _ in range(int(rounds)))):
            cells = [f"{statistics.median(column):.0f} ({max(column):.0f})" for column in zip(*rows)]
            print("|", " | ".join([name, str(hsms), *cells]), "|", flush=True)
    print(f"\nAn empty Java program starts in {statistics.median(empty_java_ms() for _ in range(int(rounds))):.0f} ms.")


main()
