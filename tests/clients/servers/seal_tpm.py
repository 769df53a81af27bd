"""Seals `tpm` and `command`, the changes between seals, and the way off the file seal. swtpm is the TPM."""

import base64
import os
from pathlib import Path

import messages
import sealed_files
from harness import case, finish, refused, strongroom, wait_for
from harness.servers import INIT, OWNER, Server, assert_healthy, assert_restarts_and_restores, labels, make_key, problems, status
from swtpm import Tpm


class ServerWithTpm(Server):
    def start(self):
        for it in tpm, other_tpm:
            it.discard_responses()
        super().start()


def sealed(server):
    return next(server.dir.glob("hsms/*/secrets.sealed")).read_bytes()


def restart(server, seal, *more):
    server.stop()
    server.options = ["--token-file", "token", "--backup-to", "backups", "--seal", seal, *more]
    server.start()


def serves(server, protection):
    assert_healthy("prod", servers)
    assert [it["disk-protection"] for it in status("prod")["hsms"] if it["server"] == str(server)] == [protection]


def waits(words):
    wait_for(words, lambda: any(words in it for it in problems("prod", "hsm-down")))


def reseal(server, seal, *more):
    return ["server", "reseal", "--dir", server.dir, "--no-restart", "--seal", seal, *more]


def check(seal):
    return ["server", "--check", "--dir", "unused", "--listen", "127.0.0.1", "--seal", seal]


def command(name, script):
    Path(name).write_text(f"#!/bin/sh\n{script}\n")
    Path(name).chmod(0o700)
    return f"command:{os.path.abspath(name)}"


def cipher(name):
    return command(name, f'[ $1 = wrap ] || mode=-d; exec openssl enc $mode -aes-256-cbc -pbkdf2 -pass pass:{name}')


tpm, other_tpm = Tpm("tpm"), Tpm("other-tpm")
servers = first, second, third = ServerWithTpm(), ServerWithTpm(), ServerWithTpm()
strongroom("init", *servers, "--dir", "prod", *INIT)
make_key("prod", "payroll")

with case("resealing_alone_is_reported_until_the_hsm_is_replaced"):
    for server, seal in zip(servers, [tpm.seal, other_tpm.seal, cipher("helper")]):
        restart(server, seal)
        serves(server, seal.split(":")[0])
    assert not problems("prod", "file-seal") and not list(Path().glob("server-*/hsms/*/seal.key"))
    assert len(problems("prod", "former-file-seal")) == 3
    before = status("prod")
    for server in servers:
        strongroom("replace", server, "--force", "--dir", "prod", *OWNER, "--yes")
    serves(first, "tpm")
    after = status("prod")
    assert after["generation"] > before["generation"] and after["secrets-epoch"] > before["secrets-epoch"]
    assert not {it["hsm-id"] for it in before["hsms"]} & {it["hsm-id"] for it in after["hsms"]}
    assert not problems("prod", "former-file-seal") and "payroll" in labels("prod")

with case("bus_never_shows_the_key"):
    key = base64.b64decode(tpm.tools(sealed_files.unseal_script(sealed(first))).stdout)
    assert b"hsm-" in sealed_files.decrypt(sealed(first), key)
    assert sealed(first)[150:170] in tpm.bus and key[:8] not in tpm.bus

with case("dictionary_lockout_and_changed_pcr_do_not_matter"):
    for _ in range(5):
        # Another program has used a key with dictionary protection.
        tpm.tools("tpm2_createprimary -G ecc -c other; tpm2_create -C other -G hmac -u u -r r")
        tpm.cut_power()
    assert "inLockout: 1" in " ".join(tpm.tools("tpm2_getcap properties-variable").stdout.split())
    refused("measures nothing into PCR 7", *check(f"{tpm.seal},pcrs=7"))
    tpm.extend("1")
    restart(first, tpm.seal)
    serves(first, "tpm")

with case("rotation_makes_a_new_key"):
    strongroom(*reseal(first, tpm.seal))
    restart(first, tpm.seal)
    serves(first, "tpm")
    new_key = base64.b64decode(tpm.tools(sealed_files.unseal_script(sealed(first))).stdout)
    assert new_key != key and b"hsm-" in sealed_files.decrypt(sealed(first), new_key)

with case("pcr_binding_holds_and_is_dropped_only_on_request"):
    restart(first, f"{tpm.seal},pcrs=7")
    serves(first, "tpm")
    assert "Esys_Unseal" in tpm.tools(sealed_files.unseal_script(sealed(first))).stderr
    tpm.extend("2")
    restart(first, f"{tpm.seal},pcrs=7")
    waits(messages.PCR_CHANGED)
    restart(first, tpm.seal)
    waits("is weaker")
    tpm.cut_power()
    tpm.extend("1")
    refused("--weaken", *reseal(first, tpm.seal))
    strongroom(*reseal(first, tpm.seal, "--weaken"))
    serves(first, "tpm")

with case("zero_pcr_12_is_bound_only_beside_measured_ones"):
    refused("alone it would protect nothing", *check(f"{tpm.seal},pcrs=12"))
    for pcrs, unmeasured in ("11+12", 11), ("7+12+13", 13), ("7+12+17", 17):
        refused(f"measures nothing into PCR {unmeasured} ", *check(f"{tpm.seal},pcrs={pcrs}"))
    assert "Add PCR 12" in strongroom(*check(f"{tpm.seal},pcrs=7"))
    assert "Add PCR 12" not in strongroom(*check(f"{tpm.seal},pcrs=7+12"))
    restart(first, f"{tpm.seal},pcrs=7+12")
    serves(first, "tpm")
    tpm.extend("1", pcr=12)
    restart(first, f"{tpm.seal},pcrs=7+12")
    waits(messages.PCR_CHANGED)
    restart(first, f"{tpm.seal},pcrs=7")
    waits("is weaker")
    tpm.cut_power()
    tpm.extend("1")
    strongroom(*reseal(first, f"{tpm.seal},pcrs=7", "--weaken"))
    serves(first, "tpm")

with case("changed_pcr_and_cleared_tpm_are_noticed_and_cured_without_a_restart"):
    restart(first, f"{tpm.seal},pcrs=7", "--seal-check-every", "1s")
    serves(first, "tpm")
    assert "pcrs=7" in strongroom("status", "--dir", "prod")
    for fault, words in (lambda: tpm.extend("3"), messages.PCR_CHANGED), (lambda: tpm.run(f"flock {tpm.device} tpm2_clear -c p"), messages.OTHER_TPM):
        fault()
        wait_for(words, lambda it=words: any(it in problem for problem in problems("prod", "seal-failing")))
        first.assert_alert("SealFailing")
        strongroom("server", "reseal", "--now", "--dir", first.dir, "--listen", first, "--seal", f"{tpm.seal},pcrs=7")
        wait_for("it opens", lambda: not problems("prod", "seal-failing"))
        assert_restarts_and_restores("prod", servers, "backups")
    strongroom(*reseal(first, tpm.seal, "--weaken"))
    restart(first, tpm.seal)
    serves(first, "tpm")

with case("rare_responses_are_retried_or_explained"):
    # TPM_RC_PCR_CHANGED to an unseal; TPM_RC_CURVE and the kernel's refusal to a CreatePrimary.
    tpm.faults = [(0x15E, 0x128)] * 3
    strongroom(*check(f"{tpm.seal},pcrs=7"))
    assert not tpm.faults
    for code, words in (0x2E6, "no P-256"), (0xB0143, "the kernel refused"):
        tpm.faults = [(0x131, code)]
        refused(words, *check(tpm.seal))

with case("another_tpm_opens_nothing_and_replace_is_the_cure"):
    before, tpm.state = sealed(first), "new-tpm"
    tpm.cut_power()
    restart(first, tpm.seal)
    waits(messages.OTHER_TPM)
    assert sealed(first) == before
    strongroom("replace", first, "--dir", "prod", *OWNER, "--yes")
    serves(first, "tpm")

with case("faulty_commands_are_refused_without_showing_the_key"):
    for script in ["cat", "base64", "base64 -d"]:
        refused("without encrypting", *check(command("faulty", script)))
    refused("did not return the key", *check(command("faulty", "openssl rand -base64 32")))
    refused("must have 1 to", *check(command("faulty", "true")))
    refused("denied: [redacted]", *check(command("faulty", 'echo "denied: $(cat)" >&2; exit 3')))
    refused("cannot run", *check("command:/missing"))
    assert not os.path.exists("unused")

with case("only_an_option_names_the_previous_command"):
    restart(third, cipher("new-helper"))
    waits("--previous-seal")
    restart(third, cipher("new-helper"), "--previous-seal", cipher("helper"))
    serves(third, "command")
    assert b"new-helper" in sealed(third)

with case("passphrase_on_the_same_disk_counts_as_a_file_and_can_be_changed"):
    os.mkdir("credentials")
    Path("credentials/strongroom-passphrase").write_text("old")
    third.env = {"CREDENTIALS_DIRECTORY": os.path.abspath("credentials")}
    strongroom(*reseal(third, "passphrase", "--weaken"))
    restart(third, "passphrase", "--previous-seal", cipher("new-helper"))
    serves(third, "file")
    assert "its passphrase is in the file" in problems("prod", "file-seal")[0]
    os.rename("credentials/strongroom-passphrase", "credentials/strongroom-previous-passphrase")
    Path("credentials/strongroom-passphrase").write_text("new")
    restart(third, "passphrase")
    serves(third, "file")
    os.remove("credentials/strongroom-previous-passphrase")

with case("missing_option_does_not_weaken_the_seal"):
    restart(third, "file")
    waits("is weaker")
    refused("is weaker", "replace", third, "--dir", "prod", *OWNER, "--yes")
    assert not list(third.dir.glob("hsms/*/seal.key"))
    strongroom(*reseal(third, "file", "--weaken"))
    serves(third, "file")
    assert "payroll" in labels("prod")

finish("seal_tpm")
