"""Debian's SoftHSM2 makes a store. Afterwards a program finds the same keys under the same names in Strongroom."""

import os
from pathlib import Path

import PyKCS11 as p11
from common import IS_CLUSTER, find, line, log_in, refusals, report, statuses, template
from harness import finish, shell

MODULE = os.environ["SOFTHSM2_MODULE"]
P256 = bytes.fromhex("06082a8648ce3d030107")
DATA = bytes(range(32))
PAIRS = {"rsa": (1, p11.CKM_SHA256_RSA_PKCS), "p384": (2, p11.CKM_ECDSA), "ed": (3, p11.CKM_EDDSA),
         "brainpool256": (0x14, p11.CKM_ECDSA)}

os.environ["SOFTHSM2_CONF"] = "softhsm2.conf"
shell(f"""
mkdir tokens; echo "directories.tokendir = $PWD/tokens" > softhsm2.conf
echo 1234 > user.pin; printf '\\xef\\xbb\\xbfso-secret\\r\\n' > so.pin; echo 9999 > other.pin
softhsm2-util --module {MODULE} --init-token --free --label app --pin 1234 --so-pin so-secret
tool="pkcs11-tool --module {MODULE} --login --pin 1234"
openssl req -x509 -newkey rsa:2048 -nodes -keyout rsa.key -subj /CN=rsa -outform DER -out rsa.der
softhsm2-util --module {MODULE} --import rsa.key --token app --pin 1234 --label rsa --id 01
$tool --write-object rsa.der --type cert --label without-id
$tool --write-object rsa.der --type cert --label wrong-id --id 02
$tool --keypairgen --key-type EC:secp384r1 --label p384 --id 02
$tool --keypairgen --key-type EC:edwards25519 --label ed --id 03
$tool --keypairgen --key-type EC:brainpoolP320r1 --label brainpool --id 04
$tool --keypairgen --key-type EC:brainpoolP256r1 --label brainpool256 --id 14
$tool --keypairgen --key-type rsa:1024 --label short --id 05
$tool --keypairgen --key-type EC:prime256v1 --label limited --id 06 --allowed-mechanisms ECDH1-DERIVE
$tool --keygen --key-type AES:32 --label exposed --id 07 --sensitive
$tool --write-object user.pin --type data --label data --private
""")
old = log_in(MODULE, "1234")


def create(kind, **attributes):
    return old.createObject([(p11.CKA_CLASS, kind), *template(token=True, private=True, **attributes)])


create(p11.CKO_PRIVATE_KEY, key_type=p11.CKK_EC, label="zeros", ec_params=P256, value=DATA[2:], sign=False)
create(p11.CKO_SECRET_KEY, key_type=p11.CKK_AES, label="schlüssel", value=DATA, start_date=b"20200101",
       unwrap_template=template(extractable=False, key_type=p11.CKK_AES))
old.generateKey(template(token=True, private=True, label="des3"), p11.Mechanism(p11.CKM_DES3_KEY_GEN))
for twin in [DATA, DATA[::-1]]:
    create(p11.CKO_SECRET_KEY, key_type=p11.CKK_GENERIC_SECRET, label="twin", value=twin, sign=True)

STORE = "find tokens -type f -printf '%p %T@ ' -exec sha256sum {} ';' | sort"
store, new = shell(STORE), log_in()
objects = len(new.findObjects())
assert "PIN" in refusals(report("softhsm2 --tokens tokens --pin-file other.pin"))["token app"]
assert "directories.tokendir" in shell("strongroom import softhsm2 --tokens .", code=1)
assert '["app"]' in shell("strongroom import softhsm2 --tokens tokens --token ap", code=1)

dry = report("softhsm2 --tokens tokens --pin-file so.pin")
assert len(new.findObjects()) == objects
assert set(refusals(dry)) == ({"brainpool", "short"} if IS_CLUSTER else {"brainpool"}), refusals(dry)
assert [it["label"] for it in dry if "EXPOSED" in str(it["notes"])] == ["exposed"]
assert "damaged" not in str(dry)
assert line(dry, "without-id", "certificate")["id"] == "01"
assert "another id, 0x01" in str(line(dry, "wrong-id", "certificate")["notes"])

done = report("softhsm2 --tokens tokens --pin-file user.pin --apply")
assert refusals(done) == refusals(dry), refusals(done)
imported = [it for it in done if it["status"] == "imported"]
assert {it["tested-by"] for it in imported if "private" in it["kind"]} == {"signature"}
again = report("softhsm2 --tokens tokens --pin-file user.pin --apply")
assert statuses(again) == {"present", "refused"}
assert [it["key-reference"] for it in again] == [it["key-reference"] for it in done]
assert len(new.findObjects()) == objects + len(imported)
assert shell(STORE) == store

for label, (number, mechanism) in PAIRS.items():
    key = find(new, p11.CKO_PRIVATE_KEY, label=label, id=[number], local=False, extractable=False, never_extractable=False)
    signature = new.sign(key, DATA, p11.Mechanism(mechanism))
    for session in [old, new]:
        assert session.verify(find(session, p11.CKO_PUBLIC_KEY, label=label), DATA, signature, p11.Mechanism(mechanism))
for label, mechanism in [("exposed", p11.CKM_AES_ECB), ("schlüssel", p11.CKM_AES_ECB), ("des3", p11.CKM_DES3_ECB)]:
    encrypted = old.encrypt(find(old, p11.CKO_SECRET_KEY, label=label), DATA, p11.Mechanism(mechanism))
    assert bytes(new.decrypt(find(new, p11.CKO_SECRET_KEY, label=label), encrypted, p11.Mechanism(mechanism))) == DATA
find(new, p11.CKO_DATA, label="data", value=b"1234\n", private=True)
find(new, p11.CKO_PRIVATE_KEY, label="zeros", sign=False)
find(new, p11.CKO_SECRET_KEY, start_date=b"20200101", unwrap_template=template(key_type=p11.CKK_AES, extractable=False))
try:
    new.sign(find(new, p11.CKO_PRIVATE_KEY, label="limited"), DATA, p11.Mechanism(p11.CKM_ECDSA))
    raise AssertionError("CKA_ALLOWED_MECHANISMS is lost")
except p11.PyKCS11Error as error:
    assert error.value == p11.CKR_MECHANISM_INVALID, error

# A second token with its own PIN and a name that is taken, and a damaged file.
damaged = next(it for it in Path("tokens").glob("*/*.object") if b"exposed" in it.read_bytes())
shell(f"""
softhsm2-util --module {MODULE} --init-token --free --label other --pin 9999 --so-pin 99999
tool="pkcs11-tool --module {MODULE} --token-label other --login --pin 9999 --keypairgen --key-type EC:prime256v1"
$tool --label p384 --id 02; $tool --label fresh --id 09; truncate -s -3 {damaged}
""")
both = report("softhsm2 --tokens tokens --pin-file user.pin --pin-file other.pin --apply")
assert "same label and id" in refusals(both)["p384"] and "damaged" in refusals(both)[damaged.name]
assert {it["label"] for it in both if it["status"] == "imported"} == {"fresh"}
finish("softhsm2")
