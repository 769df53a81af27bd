"""Random templates: sound ones, and such with one oddity."""

from cryptoki import NUMBERS, encoded, ulong

P256 = bytes.fromhex("06082a8648ce3d030107")
P384 = bytes.fromhex("06052b81040022")
ED25519, X25519 = bytes.fromhex("06032b6570"), bytes.fromhex("06032b656e")
ED25519_BY_NAME, X25519_BY_NAME = b"\x13\x0cedwards25519", b"\x13\x0acurve25519"
# Each curve's identifier and name.
EDWARDS_CURVES = {
    "ed25519": (ED25519, ED25519_BY_NAME),
    "x25519": (X25519, X25519_BY_NAME),
    "ed448": (bytes.fromhex("06032b6571"), b"\x13\x0aedwards448"),
    "x448": (bytes.fromhex("06032b656f"), b"\x13\x08curve448"),
}
DOMAIN = ["PRIME", "SUBPRIME", "BASE"]
CRT = ["PRIME_1", "PRIME_2", "EXPONENT_1", "EXPONENT_2", "COEFFICIENT"]

STORAGE_FLAGS = ["TOKEN", "PRIVATE", "MODIFIABLE", "COPYABLE", "DESTROYABLE"]
PROTECTION_FLAGS = ["SENSITIVE", "EXTRACTABLE", "WRAP_WITH_TRUSTED"]
KEY = ["ID", "START_DATE", "END_DATE", "DERIVE", "ALLOWED_MECHANISMS"]
# What a template may add, by class.
OPTIONAL = {
    "DATA": ["APPLICATION", "OBJECT_ID"],
    "CERTIFICATE": ["ID", "ISSUER", "SERIAL_NUMBER", "START_DATE", "END_DATE", "CERTIFICATE_CATEGORY"],
    "PUBLIC_KEY": [*KEY, "SUBJECT", "ENCRYPT", "VERIFY", "VERIFY_RECOVER", "WRAP", "WRAP_TEMPLATE"],
    "PRIVATE_KEY": [*KEY, *PROTECTION_FLAGS, "SUBJECT", "DECRYPT", "SIGN", "SIGN_RECOVER", "UNWRAP", "UNWRAP_TEMPLATE"],
    "SECRET_KEY": [*KEY, *PROTECTION_FLAGS, "ENCRYPT", "DECRYPT", "SIGN", "VERIFY", "WRAP", "UNWRAP", "WRAP_TEMPLATE"],
}
HISTORY = ["LOCAL", "ALWAYS_SENSITIVE", "NEVER_EXTRACTABLE", "KEY_GEN_MECHANISM"]
MATERIAL = ["VALUE", "MODULUS", "PUBLIC_EXPONENT", "PRIVATE_EXPONENT", *CRT, "EC_PARAMS", "EC_POINT", *DOMAIN]
ALL = sorted(
    {name for names in OPTIONAL.values() for name in names}
    | {*STORAGE_FLAGS, *HISTORY, *MATERIAL, "CLASS", "KEY_TYPE", "CERTIFICATE_TYPE", "LABEL", "TRUSTED", "CHECK_VALUE"}
    | {"PRIME_BITS", "VALUE_BITS"}
    | {"VALUE_LEN", "MODULUS_BITS", "PUBLIC_KEY_INFO", "ALWAYS_AUTHENTICATE", "URL", "NAME_HASH_ALGORITHM", "UNKNOWN"}
)
# SoftHSM2 can't search by these.
UNSEARCHED = ["START_DATE", "END_DATE", "ALLOWED_MECHANISMS"]
# How often an attribute is given, and how often true; most objects should be of use to later calls.
GIVEN = {"EXTRACTABLE": 0.7, "DERIVE": 0.7, "ALLOWED_MECHANISMS": 0.05, "WRAP_TEMPLATE": 0.05, "UNWRAP_TEMPLATE": 0.05}
TRUE = {"TOKEN": 0.5, "PRIVATE": 0.4, "SENSITIVE": 0.5, "WRAP_WITH_TRUSTED": 0.2}


def value(random, name):
    """A well-formed value."""
    if name.endswith("_DATE"):
        return random.choice([b"", b"20240229", b"20991231"])
    if name.endswith("_TEMPLATE"):
        return [random.choice([("KEY_TYPE", "CKK_AES"), ("SENSITIVE", True), ("EXTRACTABLE", True)])]
    if name == "ALLOWED_MECHANISMS":
        some = random.sample(["AES_CBC", "AES_KEY_WRAP", "RSA_PKCS", "ECDSA", "SHA256_HMAC", "ECDH1_DERIVE"], 3)
        return b"".join(map(ulong, sorted(NUMBERS["CKM_" + mechanism] for mechanism in some)))
    if name in ("CERTIFICATE_CATEGORY", "KEY_GEN_MECHANISM"):
        return random.randrange(3)
    if name in ("ID", "SUBJECT", "ISSUER", "SERIAL_NUMBER", "APPLICATION", "OBJECT_ID", "UNKNOWN"):
        return random.choice([b"", b"\x01", b"\x00\x01", b"\x30\x00"])
    return random.random() < TRUE.get(name, 0.8)


def options(random, object_class):
    names = [name for name in STORAGE_FLAGS + OPTIONAL[object_class] if random.random() < GIVEN.get(name, 0.25)]
    return [(name, value(random, name)) for name in names]


def foreign(random, object_class):
    """An attribute that only other classes have."""
    name = random.choice(sorted({n for names in OPTIONAL.values() for n in names} - set(OPTIONAL[object_class])))
    has_it = (object_class, name) in (("SECRET_KEY", "UNWRAP_TEMPLATE"), ("CERTIFICATE", "SUBJECT"))
    return foreign(random, object_class) if has_it else (name, value(random, name))


def with_oddity(random, object_class, required, optional):
    """The template, and the oddity's name. `required` is what the call can't do without."""
    others = lambda name: [entry for entry in required + optional if entry[0] != name]
    flag = random.choice([name for name in STORAGE_FLAGS + OPTIONAL[object_class] if isinstance(value(random, name), bool)])
    history = random.choice(HISTORY)
    oddities = {
        "foreign attribute": [*required, *optional, foreign(random, object_class)],
        "unknown attribute": [*required, *optional, ("UNKNOWN", b"x")],
        "long boolean": [*others(flag), (flag, ulong(1))],
        "boolean 255": [*others(flag), (flag, b"\xff")],
        "repeated": [*others(flag), (flag, True), (flag, True)],
        "contradiction": [*others("LABEL"), ("LABEL", b"first")],
    }
    if object_class != "DATA":
        oddities["short date"] = [*others("END_DATE"), ("END_DATE", b"2024")]
        oddities["impossible date"] = [*others("END_DATE"), ("END_DATE", random.choice([b"20241399", bytes(8)]))]
    if object_class.endswith("KEY"):
        oddities["history"] = [*required, *optional, (history, value(random, history))]
    if object_class in ("CERTIFICATE", "PUBLIC_KEY", "SECRET_KEY"):
        oddities["trusted"] = [*required, *optional, ("TRUSTED", random.random() < 0.5)]
    if required:
        missing = random.choice(required)[0]
        oddities[f"without {missing}"] = others(missing)
    name = random.choice(sorted(oddities))
    return oddities[name], name


def says(template, name, default):
    """What a template makes of a boolean."""
    return next((any(encoded(given)) for kind, given in reversed(template) if kind == name), default)
