"""Every format of key file, as its own tool writes it. The cluster must end up with the key that the tool reads."""

import base64
import hashlib
import re
import shutil
from pathlib import Path

import PyKCS11 as p11
from common import find, line, log_in, refusals, report
from harness import finish, shell

FIXED = Path(__file__).parents[3] / "fuzz/src/fixed"
LEGACY = "-provider default -provider legacy"
KEYTOOL = "keytool -J-XX:TieredStopAtLevel=1 -noprompt -storepass changeit"
PASSWORDS = "--password-file password --password-file other"
GENERATORS = {
    "ec": "openssl ecparam -genkey -noout -name prime256v1",
    "rsa": "openssl genrsa 1024",
    "pss": "openssl genpkey -quiet -algorithm RSA-PSS -pkeyopt rsa_keygen_bits:1024",
}
shell("mkdir in; echo changeit > password; echo 'pässword' > other; echo different > key-password")
# The id of each file's key. The keys differ, because the importer lists a repeated one only once.
expected = {}


def key_id(path):
    """The SHA-1 of the modulus or point that OpenSSL reads."""
    text = shell(f"openssl pkey -in {path} -text_pub -noout")
    digits = re.search(r"(?:Modulus|pub):\n((?: +.*\n)+)", text)[1]
    return hashlib.sha1(bytes.fromhex(re.sub(r"\W", "", digits)).removeprefix(b"\0")).hexdigest()


def ssh_key_id(path):
    """The same for ssh-keygen: either is the last field of the public key."""
    rest = base64.b64decode(shell(f"ssh-keygen -y -P changeit -f {path}").split()[1])
    while rest:
        end = 4 + int.from_bytes(rest[:4], "big")
        field, rest = rest[4:end], rest[end:]
    return hashlib.sha1(field[1:] if len(field) % 128 == 1 else field).hexdigest()


def write(name, command, algorithm="ec"):
    """Has `command`, which ends with its option for the output file, convert a new key.pem."""
    path = "in/" + name.replace(" ", "")
    shell(f"{GENERATORS[algorithm]} > key.pem; {command} {path}")
    expected[path] = key_id("key.pem")


def private_keys(lines):
    assert not refusals(lines), refusals(lines)
    return {it["source"]: it["id"] for it in lines if it["kind"].endswith("private key")}


def reasons(paths, passwords=PASSWORDS):
    return {it["source"]: it["reason"] for it in report(f"files {' '.join(paths)} {passwords}")}


traditional = f"openssl ec {LEGACY} -in key.pem -passout file:password"
pkcs8 = f"openssl pkcs8 {LEGACY} -topk8 -in key.pem -passout file:password"
pkcs12 = "openssl pkcs12 -legacy -export -inkey key.pem -nocerts -passout file:password"
for cipher in ["aes192", "aes-256-cfb", "aes-128-ofb", "des", "des3", "aria128", "camellia256", "bf-cbc", "rc2-40-cbc"]:
    write(f"{cipher}.pem", f"{traditional} -{cipher} -out")
    write(f"{cipher}.der", f"{pkcs8} -v2 {cipher} -v2prf hmacWithSHA224 -outform DER -out")
for scheme in ["MD5-DES", "SHA1-RC2-64", "SHA1-RC4-128", "SHA1-RC4-40", "SHA1-2DES"]:
    write(scheme, f"{pkcs8} -v1 PBE-{scheme} -out")
write("scrypt", f"{pkcs8} -scrypt -out")
for digest in ["md5", "sha224", "sha3-256"]:
    write(digest, f"{pkcs12} -macalg {digest} -out")
certtool = "certtool --to-p12 --load-privkey key.pem --pkcs-cipher 3des-pkcs12 --hash sha1 --outder"
for password in ["null-password", "empty-password"]:
    write(password, f"{certtool} --p12-name {password} --{password} --outfile")
for form in ["PVK -pvk-none", "PVK -pvk-weak", "PVK -pvk-strong", "MSBLOB"]:
    write(form, f"openssl rsa {LEGACY} -in key.pem -passout file:password -outform {form} -out", "rsa")

# From @hashgraph/cryptography 1.17.0: `toStringDer()` of a test key, and its public point.
HEDERA = "3030020100300706052b8104000a04220420e35cdead4ecfc419ecb9bbaa74fd1c3a93be86f0f8c2e94f8192d054e6a0a089"
HEDERA_PUBLIC = "3036301006072a8648ce3d020106052b8104000a032200035b2a9f7c8cc549d712b46b6ee633bbe27c7a013df39fb1c5bd2814b1dba3ff9f"
Path("hedera.pub").write_bytes(bytes.fromhex(HEDERA_PUBLIC))
point = base64.b64decode("".join(shell("openssl ec -pubin -inform DER -in hedera.pub -conv_form uncompressed").split("-----")[2].split()))[-65:]
for name, content in [("der", bytes.fromhex(HEDERA)), ("txt", f"{HEDERA}\r\n".encode("utf-8-sig")), ("key", f"0x{HEDERA.upper()}".encode())]:
    Path(f"hedera.{name}").write_bytes(content)
    assert list(private_keys(report(f"files hedera.{name}")).values()) == [hashlib.sha1(point).hexdigest()]

# From OpenSSL 4 with -pbmac1_pbkdf2, and its default form of ML-KEM. Debian's is too old for both.
expected[shutil.copy(FIXED / "pbmac1.p12", "in")] = key_id(FIXED / "ca.p8")
expected[shutil.copy(FIXED / "ml_kem_512.p8", "in")] = "d760830256da8498818840a4fbcec1b629440486"
shell(f"ssh-keygen -i -f {FIXED}/rsa.sshcom > key.pem")
expected[shutil.copy(FIXED / "rsa.sshcom", "in")] = key_id("key.pem")

# OpenSSL 1.0 read a UTF-8 password as Latin-1.
Path("mangled").write_text("pässword".encode().decode("latin-1"))
write("latin-1", f"{pkcs12} -passout file:mangled -out")

# PKCS#8 without the NULL after RSA's identifier.
write("no-null", "openssl pkcs8 -topk8 -nocrypt -in key.pem -outform DER -out", "rsa")
content = Path("in/no-null").read_bytes()[4:].replace(b"\x30\x0d", b"\x30\x0b", 1).replace(b"\x01\x05\x00", b"\x01", 1)
Path("in/no-null").write_bytes(b"\x30\x82" + len(content).to_bytes(2, "big") + content)
assert key_id("in/no-null") == expected["in/no-null"]

ssh_options = ["-t rsa -b 1024", "-t ecdsa -b 256", "-t ecdsa -b 384 -N ''", "-t ecdsa -b 521", "-t ed25519 -N ''"]
for options in ssh_options + [f"-t ed25519 -Z {it}" for it in shell("ssh -Q cipher").split()]:
    path = "in/ssh" + re.sub(r"\W+", "-", options)
    shell(f"ssh-keygen -q -a 1 -N changeit {options} -f {path}")
    expected[path] = ssh_key_id(path)

write("pss-traditional", "openssl rsa -in key.pem -traditional -out", "pss")
write("pss", "cp key.pem", "pss")
shell("openssl req -x509 -key in/pss -subj /CN=ca -out pss.crt; openssl crl2pkcs7 -nocrl -certfile pss.crt -outform DER -out in/ca.p7b")

to_java = f"""openssl req -x509 -key key.pem -subj /CN=java -out java.crt
openssl pkcs12 -export -inkey key.pem -in java.crt -name java -passout file:password -out java.p12
{KEYTOOL} -importkeystore -srckeystore java.p12 -srcstorepass changeit -srcalias java"""
jceks = "-J-Djdk.jceks.iterationCount=10000 -storetype jceks"
write("java.jks", f"{to_java} -destalias jks -destkeypass different -storetype jks -keystore")
write("java.jceks", f"{to_java} -destalias jceks {jceks} -keystore")
shell(f"""
{KEYTOOL} -importcert -keystore in/java.jks -alias trusted -file {FIXED}/leaf.der
{KEYTOOL} {jceks} -keystore in/java.jceks -genseckey -keypass changeit -alias des3 -keyalg DESede
{KEYTOOL} {jceks} -keystore in/java.jceks -genseckey -keypass changeit -alias hmac -keyalg HmacSHA256 -keysize 256
{KEYTOOL} -importkeystore -srckeystore in/java.jceks -srcstorepass changeit -destkeystore secrets.p12
""")

assert "password is missing or wrong" in refusals(report(f"files in/java.jks {PASSWORDS}"))["jks"]
locked = ["in/PVK-pvk-strong", "in/aes-256-cfb.pem", "in/scrypt", "in/pbmac1.p12", "in/java.jks", "in/java.jceks",
          "in/ssh-t-rsa-b-1024", "in/ssh-t-ed25519-Z-chacha20-poly1305-openssh-com"]
found = reasons(locked, "--password-file other")
assert all("password is missing or wrong" in found[path] for path in locked), found

done = report(f"files in {PASSWORDS} --password-file key-password --apply")
assert private_keys(done) == expected, private_keys(done).items() ^ expected.items()
for label, path in [("jks", "in/java.jks"), ("jceks", "in/java.jceks"), ("pss", "in/pss")]:
    assert line(done, label, "certificate")["id"] == expected[path]
line(done, "trusted", "certificate")
# The secret keys equal those that keytool has copied into PKCS#12.
again = report(f"files secrets.p12 {PASSWORDS}")
assert [line(again, label, "secret key")["status"] for label in ["des3", "hmac"]] == ["present", "present"]

session = log_in()
find(session, p11.CKO_PRIVATE_KEY, label="pss-traditional", decrypt=False)
key = find(session, p11.CKO_PRIVATE_KEY, label="pss", decrypt=False)
mechanism = p11.RSA_PSS_Mechanism(p11.CKM_SHA256_RSA_PKCS_PSS, p11.CKM_SHA256, p11.CKG_MGF1_SHA256, 32)
Path("signature").write_bytes(bytes(session.sign(key, b"changeit\n", mechanism)))
shell("openssl dgst -sha256 -prverify in/pss -signature signature password")
try:
    session.sign(key, b"data", p11.Mechanism(p11.CKM_SHA256_RSA_PKCS))
    raise AssertionError("an RSA-PSS key signed with PKCS#1 v1.5")
except p11.PyKCS11Error as error:
    assert error.value == p11.CKR_MECHANISM_INVALID, error

# A sound file that can't be read: the message has its format, and a command that works.
expected.clear()
write("seed.pem", f"{traditional} -seed -out")
write("cast5.der", f"{pkcs8} -v2 cast5-cbc -outform DER -out")
write("seed.p12", f"{pkcs12} -keypbe seed-cbc -out")
write("sm3.p12", f"{pkcs12} -macalg sm3 -out")
for path, message in reasons(expected).items():
    form = {"pem": "traditional PEM", "der": "PKCS#8", "p12": "PKCS#12"}[path[-3:]]
    assert form in message and not re.search("damaged|password", message), message
    command = message.split("`")[1].replace("FILE", path).replace("KEY.pem", "converted")
    shell(f"{command} -passin pass:changeit -passout pass:changeit; mv converted {path}")
assert private_keys(report(f"files {' '.join(expected)} {PASSWORDS}")) == expected

shell("""
openssl genpkey -algorithm ed448 > ed448; openssl genrsa -primes 3 1024 > primes; openssl genrsa 512 > 512
openssl ecparam -genkey -name brainpoolP320r1 -param_enc explicit > curve
openssl dsaparam -genkey -noout 1024 > DSA
""")
unsupported = ["ed448", "DSA",  "primes", "512", "curve"]
found = reasons(unsupported)
assert all(re.search(f"does not support.*{word}", found[word]) for word in unsupported), found

# Without a limit, this file would take a year.
blob = (FIXED / "encrypted.openssh").read_bytes()
rounds = blob.index(b"bcrypt") + 6 + 4 + 4 + 16
slow = base64.encodebytes(blob[:rounds] + b"\xff" * 4 + blob[rounds + 4:]).decode()
Path("FILE").write_text(f"-----BEGIN OPENSSH PRIVATE KEY-----\n{slow}-----END OPENSSH PRIVATE KEY-----\n")
assert "4294967295 bcrypt rounds" in reasons(["FILE"])["FILE"]
finish("formats")
