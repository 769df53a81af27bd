"""Calls every function of every mechanism that SoftHSM2 lists, with every key type, and on every curve of its OpenSSL.

Nothing here selects mechanisms. One that never succeeds in both modules fails the test, unless a row explains why.
"""

import re
from ctypes import byref, c_ulong

import templates
from calls import BOTH_OK, IV, OAEP, gcm
from comparison import OURS, ObjectPair
from cryptoki import NUMBERS, ulong
from harness import run

FUNCTIONS = ["GENERATE", "GENERATE_KEY_PAIR", "DIGEST", "SIGN", "VERIFY", "ENCRYPT", "DECRYPT", "WRAP", "UNWRAP", "DERIVE"]
HASHES = ["MD5", "SHA_1", "SHA224", "SHA256", "SHA384", "SHA512"]
SECRET_LENGTHS = [("DES", 8), ("DES2", 16), ("DES3", 24), ("AES", 16), ("AES", 24), ("AES", 32), ("GENERIC_SECRET", 64)]
SECRET_LENGTHS += [(f"{name}_HMAC", 64) for name in HASHES]
# The key types of asymmetric mechanisms, by a part of their names. SoftHSM2 can crash on another type.
KEY_TYPES = {"RSA": ["RSA"], "ED": ["EC_EDWARDS"], "ECDH": ["EC", "EC_EDWARDS"], "^EC": ["EC"], "^DSA": ["DSA"], "^DH": ["DH"]}
READABLE = [("PRIVATE", False), ("SENSITIVE", False), ("EXTRACTABLE", True), ("DERIVE", True)]
DATA = bytes(range(1, 33))


def key_types(name):
    return next((types for pattern, types in KEY_TYPES.items() if re.search(pattern, name)), [])


def header(object_class, key_type):
    return [("CLASS", "CKO_" + object_class), ("KEY_TYPE", "CKK_" + key_type)]


def parameter(name):
    iv = IV[:8] if name.startswith("DES") else IV
    if name.endswith("ENCRYPT_DATA"):
        words = [int.from_bytes(iv[at : at + 8], "little") for at in range(0, len(iv), 8)]
        return (*words * ("CBC" in name), DATA, len(DATA))
    if name.endswith("PSS"):
        digest = name.split("_")[0].replace("RSA", "SHA256")
        return ("CKM_" + digest.replace("SHA1", "SHA_1"), "CKG_MGF1_" + digest, 8)
    return iv if "CBC" in name else dict([OAEP, gcm(128), ("AES_CTR", ulong(128) + IV)]).get(name, b"")


def curves():
    """CKA_EC_PARAMS by name. The Oakley groups have no identifier."""
    ecparam = lambda *arguments: run("openssl", "ecparam", *arguments, text=False)
    names = re.findall(r"^  (?!Oakley)([\w-]+) *:", ecparam("-list_curves").decode(), re.MULTILINE)
    named = {name: ecparam("-name", name, "-outform", "DER") for name in names}
    return named | {"explicit": ecparam("-name", "prime256v1", "-param_enc", "explicit", "-outform", "DER")}


def listed(module):
    """The smallest key, the largest key and the functions of each mechanism, by its number."""
    numbers, count, found = (c_ulong * 512)(), c_ulong(512), {}
    assert module.call("C_GetMechanismList", module.slot, numbers, byref(count)) == "OK"
    for number in numbers[: count.value]:
        # SoftHSM2 adds some mechanisms' flags to what the buffer holds.
        info = (c_ulong * 3)()
        assert module.call("C_GetMechanismInfo", module.slot, number, info) == "OK"
        found[number] = info[0], info[1], [name for name in FUNCTIONS if info[2] & NUMBERS["CKF_" + name]]
    return found


class MechanismCalls:
    """The calls, in a session where the user is logged in."""

    def __init__(self, comparison, session):
        self.comparison, self.session = comparison, session
        # Private and public half of the keys that both modules have. A secret key is both.
        self.keys = []
        self.domains = {"DSA": {}, "DH": {}}
        self.worked = set()

    def run(self):
        names = {number: name[4:] for name, number in NUMBERS.items() if name.startswith("CKM_")}
        theirs, ours = map(listed, self.comparison.modules)
        for key_type, length in SECRET_LENGTHS:
            key = self.create("SECRET_KEY", key_type, [("VALUE", bytes(range(0, 2 * length, 2))), *READABLE])
            self.keys.append((key, key))
        for function in FUNCTIONS:
            for number, (smallest, _, functions) in theirs.items():
                if function in functions:
                    self.name, self.smallest = names[number], smallest
                    self.mechanism = self.name, parameter(self.name)
                    # The inverse functions run with their counterparts.
                    if function not in ("VERIFY", "DECRYPT", "UNWRAP"):
                        getattr(self, function.lower())()
                    works = (self.name, function) in self.worked
                    self.comparison.compare("C_GetMechanismInfo", function, True, works, {self.name})
        for number, (smallest, largest, _) in theirs.items():
            if key_types(names[number]):
                covered = max(smallest, ours[number][0]), min(largest, ours[number][1])
                self.comparison.compare("C_GetMechanismInfo", "sizes", (smallest, largest), covered, {names[number]})
        print(f"{len(theirs)} mechanisms, {len(self.worked)} functions, {len(self.keys)} keys")

    def both(self, function, call, tags=()):
        """Runs `call(module, session, side)`, and returns the outputs if both modules succeed."""
        in_session = lambda module, side: call(module, self.session.handles[side], side)
        codes, outputs = self.comparison.both(function, self.name, in_session, {self.name, *tags})
        if codes != BOTH_OK:
            return None
        flag = re.sub("Key$", "", function[2:]).replace("KeyPair", "_KEY_PAIR").upper()
        self.worked.add((self.name, flag))
        return outputs

    def inspected(self, function, object_class, key_type, handles, is_shared, traits=()):
        pair = ObjectPair(object_class, key_type.lower(), b"", handles, None, is_shared, traits=frozenset(traits))
        self.comparison.keep(function, self.session, BOTH_OK, pair)
        return pair

    def create(self, object_class, key_type, attributes, traits=()):
        template = header(object_class, key_type) + attributes
        call = lambda module, side: module.handle("C_CreateObject", self.session.handles[side], *module.template(template))
        codes, handles = self.comparison.both("C_CreateObject", template, call)
        assert codes == BOTH_OK, (codes, template)
        return self.inspected("C_CreateObject", object_class, key_type, handles, True, traits)

    def shared(self, pair, attributes=()):
        """SoftHSM2's object of the pair, created in both modules."""
        material = [(name, pair.attributes[name]) for name in templates.MATERIAL if isinstance(pair.attributes[name], bytes)]
        return self.create(pair.object_class, pair.algorithm.upper(), [*material, *attributes], pair.traits)

    def candidates(self):
        types = key_types(self.name) or dict(SECRET_LENGTHS)
        return [halves for halves in self.keys if halves[0].algorithm.upper() in types]

    def generate(self):
        if types := key_types(self.name):
            # A longer safe prime takes too long.
            for bits in [self.smallest] if types == ["DH"] else [self.smallest, 1024]:
                if handles := self.generate_object([("PRIME_BITS", bits)]):
                    self.keep_domains(types[0], bits, handles)
            return
        key_type = self.name.removesuffix("_KEY_GEN")
        for length in (length for name, length in SECRET_LENGTHS if name == key_type):
            for check_value in [], [("CHECK_VALUE", b"")], [("CHECK_VALUE", b"abc")]:
                template = READABLE + check_value + [("VALUE_LEN", length)] * ("DES" not in key_type)
                if handles := self.generate_object(template):
                    self.inspected("C_GenerateKey", "SECRET_KEY", key_type, handles, False)

    def generate_object(self, template):
        arguments = lambda module: [module.mechanism(self.mechanism), *module.template(template)]
        return self.both("C_GenerateKey", lambda module, session, _: module.handle("C_GenerateKey", session, *arguments(module)))

    def keep_domains(self, key_type, bits, handles):
        self.shared(self.inspected("C_GenerateKey", "DOMAIN_PARAMETERS", key_type, handles, False))
        for side, module in enumerate(self.comparison.modules):
            numbers = [(name, module.attribute(self.session.handles[side], handles[side], name)) for name in templates.DOMAIN]
            self.domains[key_type][f"{bits} bits of side {side}"] = [it for it in numbers if isinstance(it[1], bytes)]

    def public_templates(self, key_type):
        if key_type == "RSA":
            return {f"{bits} bits": [("MODULUS_BITS", bits)] for bits in (self.smallest, 1000, 1024)}
        if key_type == "EC":
            return {name: [("EC_PARAMS", value)] for name, value in curves().items()}
        if key_type == "EC_EDWARDS":
            return {name: [("EC_PARAMS", value)] for name, (value, _) in templates.EDWARDS_CURVES.items()}
        return self.domains[key_type]

    def generate_key_pair(self):
        (key_type,) = key_types(self.name)
        for variant, template in self.public_templates(key_type).items():
            call = lambda module, session, _: module.generate_pair(session, self.mechanism, template, READABLE)
            if handles := self.both("C_GenerateKeyPair", call, {variant, key_type.lower()}):
                public, private = (
                    self.inspected("C_GenerateKeyPair", object_class, key_type, halves, False, {variant})
                    for object_class, halves in zip(["PUBLIC_KEY", "PRIVATE_KEY"], zip(*handles))
                )
                self.keys += [(self.shared(private, READABLE), self.shared(public)), (private, public)]

    def operate(self, function, key, finish, tags=()):
        def call(module, session, side):
            code = module.call(f"C_{function}Init", session, module.mechanism(self.mechanism), key.handles[side])
            return finish(module, session, side) if code == "OK" else (code, None)

        return self.both(f"C_{function}", call, {*tags, *key.tags("by ")})

    def transform(self, function, key, inputs):
        """The outputs, exchanged if both modules have the same key."""
        outputs = self.operate(function, key, lambda module, session, side: module.transform(function, session, [inputs[side]]))
        return outputs and (outputs[::-1] if key.is_shared else outputs)

    def digest(self):
        sensitive = self.create("SECRET_KEY", "AES", [("VALUE", DATA), ("SENSITIVE", True)], {"sensitive"})
        for key in [sensitive, *(key for key, _ in self.keys if key.is_shared and key.algorithm != "ec")]:

            def call(module, session, side):
                assert module.call("C_DigestInit", session, module.mechanism(self.mechanism)) == "OK"
                codes = [module.call("C_DigestUpdate", session, data, len(DATA)) for data in (None, DATA)]
                codes.append(module.call("C_DigestKey", session, key.handles[side]))
                if side == OURS and key is sensitive:
                    assert module.output("C_GetOperationState", session)[0] == "STATE_UNSAVEABLE"
                    assert module.attribute(session, key.handles[side], "DIGEST_INPUT") == "ATTRIBUTE_TYPE_INVALID"
                code, output = module.output("C_DigestFinal", session)
                return code, (codes, output)

            self.comparison.compare("C_DigestKey", "output", *self.both("C_Digest", call), {self.name, *key.tags()})

    def sign(self):
        for private, public in self.candidates():
            if signatures := self.transform("Sign", private, [DATA, DATA]):
                for data in DATA, DATA[::-1]:
                    arguments = lambda side: [data, len(data), signatures[side], len(signatures[side])]
                    verify = lambda module, session, side: (module.call("C_Verify", session, *arguments(side)), None)
                    assert bool(self.operate("Verify", public, verify)) == (data == DATA), (self.name, public.tags())

    def encrypt(self):
        for private, public in self.candidates():
            if encrypted := self.transform("Encrypt", public, [IV, IV]):
                assert all(plain.endswith(IV) for plain in self.transform("Decrypt", private, encrypted)), self.name
                if private is public:
                    self.operate("Encrypt", public, query_partial_block)

    def wrap(self):
        for private, public in self.candidates():
            # One wrapping key takes every type of key.
            takes_all = self.name == "AES_KEY_WRAP" and public.algorithm == "aes" and len(public.attributes["VALUE"]) == 32
            targets = [key for key, _ in self.keys if key.is_shared and (takes_all or key.algorithm == "des2")]
            for target in targets:
                arguments = lambda module, side: [module.mechanism(self.mechanism), public.handles[side], target.handles[side]]
                call = lambda module, session, side: module.output("C_WrapKey", session, *arguments(module, side))
                if wrapped := self.both("C_WrapKey", call, public.tags("by ") | target.tags()):
                    wrapped = wrapped[::-1] if public.is_shared else wrapped
                    data = lambda side: [wrapped[side], len(wrapped[side])]
                    self.make("C_UnwrapKey", private, data, target.object_class, target.algorithm.upper(), [], target.traits)

    def derive(self):
        for private, public in self.candidates():
            if not private.is_shared:
                continue
            if private.algorithm == "dh":
                self.mechanism = self.name, public.attributes["VALUE"]
            elif private is not public:
                point = public.attributes["EC_POINT"]
                self.mechanism = self.name, (1, 0, b"", len(point), point)
            targets = [("AES", 16), ("GENERIC_SECRET", 5), ("DES", None), ("DES2", None), ("DES3", None)]
            # One of the many curves makes every type of key.
            for key_type, length in targets[:1] if private.algorithm == "ec" and "prime256v1" not in private.traits else targets:
                self.make("C_DeriveKey", private, lambda _: [], "SECRET_KEY", key_type, [("VALUE_LEN", length)] * bool(length))

    def make(self, function, key, data, object_class, key_type, attributes, traits=()):
        """C_UnwrapKey or C_DeriveKey."""
        template = header(object_class, key_type) + READABLE + attributes
        call = lambda module, session, side: module.handle(
            function, session, module.mechanism(self.mechanism), key.handles[side], *data(side), *module.template(template)
        )
        if handles := self.both(function, call, {*key.tags("by "), *traits}):
            origin = "derived" if function == "C_DeriveKey" else "unwrapped"
            self.inspected(function, object_class, key_type, handles, True, {origin, *traits})


def query_partial_block(module, session, _):
    """Asks for the length of five encrypted bytes. If that fails, the operation must have ended."""
    code = module.call("C_Encrypt", session, IV, 5, None, byref(c_ulong()))
    then = module.output("C_Encrypt", session, IV, 5)[0]
    return (code if code == then == "OK" else f"{code}, then {then}"), None
