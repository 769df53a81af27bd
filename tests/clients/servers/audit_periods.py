"""A query opens only the archive's files of its period, and still knows the names and the gaps of other times.

DAYS and SIGNATURES set the archive's size, for a measurement.
"""

import json
import os
import shutil
import struct
from datetime import UTC, datetime, timedelta
from pathlib import Path

import PyKCS11
from harness import attempt, case, finish, strongroom
from harness.servers import ADMIN_PIN, INIT, MODULE, USER_PIN, Server, cli, pkcs11_session

DAYS, SIGNATURES = int(os.environ.get("DAYS", 6)), int(os.environ.get("SIGNATURES", 5))
ADMIN = {"CLOUDHSM_ROLE": "admin", "CLOUDHSM_PIN": ADMIN_PIN}
START = datetime.now(UTC) - timedelta(hours=1)


def set_day(day):
    with open("clock", "r+b") as clock:
        clock.write(struct.pack("q", day * 86400))


def period(day):
    return [word for option, it in [("--since", day), ("--until", day + 1)] for word in [option, f"{START + timedelta(days=it):%FT%TZ}"]]


def make_key(label):
    cli("prod", USER_PIN, "key", "generate-asymmetric-pair", "ec", "--curve", "prime256v1", "--private-label", label,
        "--public-label", f"{label}-public", "--private-attributes", "sign=true")


def sign(label, times):
    session = pkcs11_session(MODULE, USER_PIN)
    [key] = session.findObjects([(PyKCS11.CKA_LABEL, label)])
    for _ in range(times):
        session.sign(key, bytes(32), PyKCS11.Mechanism(PyKCS11.CKM_ECDSA))
    session.logout()


def archive():
    strongroom("audit", "export", "--dir", "prod", "--archive", "archive", env=ADMIN)


def signatures(day, *options):
    output = strongroom("audit", "query", "--dir", "prod", "--summary", "--strict", *period(day), *options, env=ADMIN)
    return sum(json.loads(line)["count"] for line in output.splitlines())


Path("clock").write_bytes(bytes(8))
server = Server(env={"LD_PRELOAD": os.environ["CLOCK_LIBRARY"], "CLOCK_FILE": os.path.abspath("clock")})
strongroom("init", server, "--dir", "prod", *INIT)
os.environ["STRONGROOM_CONFIG"] = os.path.abspath("prod/client.json")
make_key("release")
files = []
for day in range(DAYS):
    set_day(day)
    if day == 3:
        # Another key takes the name.
        cli("prod", USER_PIN, "key", "set-attribute", "--filter", "attr.label=release", "--name", "label", "--value", "former")
        make_key("release")
    sign("release", SIGNATURES + day)
    archive()
    files.append(set(Path("archive").glob("*/*.audit")).difference(*files))
[index] = Path("archive").glob("*/index")

with case("hsm_log_is_read_from_the_period_on"):
    assert [signatures(day, "--key", "release") for day in [1, DAYS - 1]] == [SIGNATURES + 1, SIGNATURES + DAYS - 1]

with case("archive_without_an_index_answers_the_same_and_gets_one"):
    names = sorted(it.name for it in index.iterdir())
    shutil.rmtree(index)
    assert signatures(1, "--archive", "archive", "--key", "release") == SIGNATURES + 1
    archive()
    assert set(names) <= {it.name for it in index.iterdir()}

with case("files_of_other_periods_are_not_opened"):
    shutil.copytree("archive", "damaged")
    # The next day's file may begin with the last records of this one.
    for file in set().union(*files[:1], *files[3:]):
        Path("damaged", *file.parts[1:]).write_text("damaged")
    for options in [[], ["--key", "release"], ["--key", "former"], ["--user", "crypto_user"]]:
        assert signatures(1, "--archive", "damaged", *options) == SIGNATURES + 1, options
    ran = attempt("audit", "query", "--dir", "prod", "--archive", "damaged", "--strict", *period(3), env=ADMIN)
    assert ran.returncode == 1 and "not read in full" in ran.stderr, ran.stderr

with case("missing_file_is_a_gap_only_for_its_time"):
    shutil.copytree("archive", "incomplete")
    for file in files[2]:
        Path("incomplete", *file.parts[1:]).unlink()
    assert signatures(4, "--archive", "incomplete") == SIGNATURES + 4
    ran = attempt("audit", "query", "--dir", "prod", "--archive", "incomplete", "--strict", *period(2), env=ADMIN)
    assert ran.returncode == 1 and "not read" in ran.stderr, ran.stderr

with case("false_index_entries_hide_nothing_and_fail_the_verification"):
    shutil.copytree("archive", "forged")
    for file in Path("forged").glob("*/*.audit"):
        for times in ["0_0", "9_9"]:
            (file.parent / "index" / f"{file.stem}_{times}_00.index").touch()
    assert signatures(1, "--archive", "forged") == SIGNATURES + 1
    strongroom("audit", "verify", "--dir", "prod", "archive")
    ran = attempt("audit", "verify", "--dir", "prod", "forged")
    assert ran.returncode == 1 and "its index is false" in ran.stderr, ran.stderr

if command := os.environ.get("MEASURE"):
    os.system(command.replace("PERIOD", " ".join(period(5))))
finish("audit_periods")
