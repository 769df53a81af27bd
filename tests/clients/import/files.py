"""Key files as OpenSSL, keytool and pk12util write them."""

import os
import pty
import re
from pathlib import Path

import PyKCS11 as p11
from common import find, line, log_in, refusals, report, statuses
from harness import finish, shell

shell("""
mkdir -p pem/site p12 bad nss; echo 'pässword ' > password; echo changeit > java; ln -s .. pem/site/circle
ec="-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
openssl req -x509 $ec -keyout ca.key -subj '/CN=Test CA' -out ca.crt
openssl req -newkey rsa:2048 -nodes -keyout web.key -subj /CN=web -out pem/web.csr
openssl x509 -req -in pem/web.csr -CA ca.crt -CAkey ca.key -out pem/site/cert.pem
cat pem/site/cert.pem ca.crt | iconv -t UTF-16 > pem/site/fullchain.pem
openssl rsa -in web.key -traditional | sed 's/$/\\r/' > pem/site/web.key
openssl ecparam -genkey -name secp521r1 -out pem/sec1.pem
openssl genpkey -algorithm ed25519 -aes256 -pass file:password -out pem/encrypted.pem
openssl genpkey -algorithm x25519 -outform DER -out pem/x25519.der
echo 'Our keys' > pem/README

p12() {
    name=$1; shift
    openssl req -x509 $ec -keyout $name.key -subj /CN=$name -out $name.crt
    openssl pkcs12 -export -inkey $name.key -in $name.crt -out p12/$name.p12 -passout file:password "$@"
}
p12 modern -name 'Büro' -certfile ca.crt
p12 legacy -legacy
p12 empty -legacy -passout pass:
p12 plain -keypbe NONE -certpbe NONE -macalg sha512
p12 nomac -nomac -keypbe aes-128-cbc
base64 p12/nomac.p12 > p12/nomac.txt; rm p12/nomac.p12

keytool="keytool -J-XX:TieredStopAtLevel=1 -keystore p12/java.p12 -storepass changeit"
p12 java -name one -passout file:java
$keytool -genkeypair -alias two -keyalg EC -dname CN=two
$keytool -genseckey -alias aes -keyalg AES -keysize 256
$keytool -genseckey -alias hmac -keyalg HmacSHA256 -keysize 256
certutil -N -d nss --empty-password
certutil -S -d nss -n nss -s CN=nss -x -t u,, -k ec -q nistp256 -z ca.key
pk12util -o nss.p12 -n nss -d nss -w java

head -c 500 p12/modern.p12 > bad/cut.p12
LC_ALL=C sed 's/plain/plaim/' p12/plain.p12 > bad/altered.p12
sed 3d web.key > bad/line.pem
openssl ecparam -genkey -name brainpoolP320r1 -out bad/brainpool.pem
: > bad/nothing.key
cp nss/key4.db bad

keytool="keytool -J-XX:TieredStopAtLevel=1 -noprompt"
$keytool -genkeypair -alias first -keyalg EC -dname CN=twice -keystore twice.p12 -storepass changeit
cp twice.p12 once.p12
$keytool -importkeystore -srckeystore once.p12 -srcalias first -destkeystore twice.p12 -destalias second \\
    -srcstorepass changeit -deststorepass changeit
""")
session = log_in()
done = report("files pem p12 --password-file password --password-file java --apply")
done += report("pkcs12 nss.p12 --password-file java --apply")
assert not refusals(done), refusals(done)
assert {it["source"] for it in done if it["status"] == "ignored"} == {"pem/README", "pem/web.csr"}
with_certificate = ["site/web", "Büro", "legacy", "empty", "plain", "nomac", "one", "two", "nss"]
for label in [*with_certificate, "sec1", "encrypted"]:
    assert line(done, label)["tested-by"] == "signature"
for label in with_certificate:
    for kind in [p11.CKO_PRIVATE_KEY, p11.CKO_PUBLIC_KEY, p11.CKO_CERTIFICATE]:
        find(session, kind, label=label, id=bytes.fromhex(line(done, label)["id"]))
find(session, p11.CKO_CERTIFICATE, label="Test CA")
find(session, p11.CKO_SECRET_KEY, label="aes", key_type=p11.CKK_AES, value_len=32, encrypt=True, wrap=False)
assert line(done, "hmac", "secret key")["tested-by"] == "HMAC"
assert line(done, "x25519")["tested-by"] == "public key"
assert line(done, "nss")["id"] in shell("certutil -K -d nss")

key = find(session, p11.CKO_PRIVATE_KEY, label="site/web", sensitive=True, extractable=False, local=False)
Path("signature").write_bytes(bytes(session.sign(key, b"changeit\n", p11.Mechanism(p11.CKM_SHA256_RSA_PKCS))))
shell("openssl dgst -sha256 -prverify web.key -signature signature java")
# Java lists a private key only if a certificate has its id.
assert "site/web, PrivateKeyEntry" in shell("""
printf 'name = hsm\nlibrary = %s\n' $STRONGROOM_PKCS11 > java.cfg
keytool -list -keystore NONE -storetype PKCS11 -addprovider SunPKCS11 -providerarg java.cfg -storepass:env CLOUDHSM_PIN""")

# Both names of one key sign, and a second run adds nothing.
assert not refusals(report("pkcs12 twice.p12 --password-file java --apply"))
assert "imported" not in statuses(report("pkcs12 twice.p12 --password-file java --apply"))
for alias in ["first", "second"]:
    assert "CERTIFICATE REQUEST" in shell(f"keytool -certreq -alias {alias} -keystore NONE -storetype PKCS11 "
                                          "-addprovider SunPKCS11 -providerarg java.cfg -storepass:env CLOUDHSM_PIN")

# A certificate that comes later finds its key in the cluster.
shell("openssl req -x509 -key pem/sec1.pem -subj /CN=later -out later.crt")
assert line(report("files later.crt --apply"), "sec1", "certificate")["id"] == line(done, "sec1")["id"]

report("files ca.key --label named --id 0A:0b --extractable --apply")
find(session, p11.CKO_PRIVATE_KEY, label="named", id=[10, 11], extractable=True)
shell("cp ca.key copy.key")
assert line(report("files ca.key copy.key --label named --id 0A:0b"), "named")["notes"] == [
    "copy.key has the same key, which is stored only once", "the cluster's key is extractable, and stays so"]
assert statuses(report("files legacy.key legacy.crt --label named --id 0x0a0b --apply")) == {"refused"}
assert "have 2" in shell("strongroom import files ca.key web.key --label both", code=1)

reasons = refusals(report("files bad p12/java.p12 --password-file password --apply"))
expected = {"cut.p12": "cut short", "altered.p12": "damaged", "line.pem": "damaged", "brainpool": "curve",
            "nothing.key": "no private key", "java.p12": "--password-file", "key4.db": "pk12util"}
assert reasons.keys() == expected.keys() and all(words in reasons[name] for name, words in expected.items()), reasons

# An ordinary user's limit of locked memory is enough. With less, it warns.
limited = "setpriv --bounding-set -ipc_lock,-sys_resource prlimit --memlock={} strongroom import files p12/java.p12"
for limit, warns in [(8 << 20, False), (1 << 20, True)]:
    assert ("ulimit -l" in shell(limited.format(limit) + " --password-file java 2>&1")) == warns

# At a terminal it asks without echo. By then it has locked memory, and allows no core dump.
child, terminal = pty.fork()
if child == 0:
    os.execvp("setpriv", limited.format(8 << 20).split())


def read_until(words):
    seen = b""
    while words not in seen:
        seen += os.read(terminal, 1000)
    return seen


read_until(b"java.p12: ")
flags = re.findall(r"\[(?:heap|stack)\].*?VmFlags:(.*?)\n", Path(f"/proc/{child}/smaps").read_text(), re.S)
assert len(flags) >= 2 and all("lo" in it.split() for it in flags), flags
shell(f"grep -E 'core file size +0 +0' /proc/{child}/limits")
os.write(terminal, b"changeit\n")
assert b"changeit" not in read_until(b"0 new, 8 already present")
assert os.waitpid(child, 0)[1] == 0
finish("files")
