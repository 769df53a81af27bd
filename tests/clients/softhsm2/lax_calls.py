"""Calls that PKCS#11 forbids or leaves open, and that test suites make. SoftHSM2 shows that the expectations are its own."""

import ctypes
import os

import PyKCS11 as p11
from common import OURS, SO_PIN, SOFTHSM2, cases_on, init_token, labels, library, log_in
from harness import finish, shell

P256 = bytes.fromhex("06082a8648ce3d030107")
OUTPUT_BYTES = 2 << 20


def call(name, *arguments):
    """A call that PyKCS11 lacks, in the module that it has loaded."""
    function = getattr(ctypes.CDLL(os.environ["MODULE"]), name)
    return function(*(ctypes.c_ulong(it) if isinstance(it, int) else it for it in arguments))


def output(name, session, *data):
    buffer, length = ctypes.create_string_buffer(OUTPUT_BYTES), ctypes.c_ulong(OUTPUT_BYTES)
    code = call(name, session.session.value(), *data, *map(len, data), buffer, ctypes.byref(length))
    return code or buffer[: length.value]


def label_ends_at_nul():
    with library() as module:
        assert call("C_InitToken", module.getSlotList()[0], SO_PIN.encode(), len(SO_PIN), b"first\0".ljust(32, b"x")) == p11.CKR_OK
        module.initToken(module.getSlotList()[1], SO_PIN, "second")
        found = [module.getTokenInfo(slot).label for slot in module.getSlotList()[:2]]
        assert sorted(found) == ["first".ljust(32, "\0"), "second".ljust(32, "\0")], found
    assert sorted(labels()) == ["", "first", "second"]


def gcm_encrypts_each_part_at_once():
    init_token("test")
    with library() as module:
        session = log_in(module, "test")
        key = session.generateKey([(p11.CKA_VALUE_LEN, 32)])
        parts = [os.urandom(length) for length in (32, 5, 0, 1000, 70_000, 3)]
        for iv_bytes, tag_bits in (12, 128), (60, 96):
            gcm = p11.AES_GCM_Mechanism(os.urandom(iv_bytes), b"header", tag_bits)
            assert module.lib.C_EncryptInit(session.session, gcm.to_native(), key) == p11.CKR_OK
            sealed = [output("C_EncryptUpdate", session, part) for part in parts] + [output("C_EncryptFinal", session)]
            assert [len(part) for part in sealed] == [*map(len, parts), tag_bits // 8]
            assert module.lib.C_DecryptInit(session.session, gcm.to_native(), key) == p11.CKR_OK
            assert not any(output("C_DecryptUpdate", session, part) for part in sealed)
            assert output("C_DecryptFinal", session) == b"".join(parts)


def gcm_gives_nothing_after_a_refusal():
    init_token("test")
    with library() as module:
        session = log_in(module, "test")
        key = session.generateKey([(p11.CKA_VALUE_LEN, 32)])
        gcm = p11.AES_GCM_Mechanism(bytes(12), b"header", 128)
        assert module.lib.C_EncryptInit(session.session, gcm.to_native(), key) == p11.CKR_OK
        assert len(output("C_EncryptUpdate", session, bytes((1 << 20) - len(b"header")))) == (1 << 20) - len(b"header")
        assert output("C_EncryptUpdate", session, b"x") == p11.CKR_DATA_LEN_RANGE
        assert module.lib.C_EncryptInit(session.session, gcm.to_native(), key) == p11.CKR_OK
        assert len(output("C_EncryptUpdate", session, bytes(32))) == 32
        session.destroyObject(key)
        assert output("C_EncryptFinal", session) == p11.CKR_KEY_HANDLE_INVALID
        assert output("C_EncryptUpdate", session, bytes(32)) == p11.CKR_OPERATION_NOT_INITIALIZED


def placeholder_keys_are_stored():
    init_token("test")
    rsa = [(p11.CKA_CLASS, p11.CKO_PUBLIC_KEY), (p11.CKA_KEY_TYPE, p11.CKK_RSA), (p11.CKA_PUBLIC_EXPONENT, b"\1\0\1")]
    ec = [(p11.CKA_CLASS, p11.CKO_PRIVATE_KEY), (p11.CKA_KEY_TYPE, p11.CKK_EC), (p11.CKA_EC_PARAMS, P256), (p11.CKA_EXTRACTABLE, True)]
    keys = [(rsa, p11.CKA_MODULUS, b"\1"), (ec, p11.CKA_VALUE, b"\7" * 64)]
    with library() as module:
        session = log_in(module, "test")
        for template, kind, value in keys:
            session.createObject([*template, (kind, value), (p11.CKA_TOKEN, True)])
    shell("cp -r tokens copy; sed -i 's/tokens$/copy/' tokens.conf")
    with library() as module:
        session = log_in(module, "test")
        for template, kind, value in keys:
            [key] = session.findObjects([*template, (kind, value)])
            assert bytes(session.getAttributeValue(key, [kind], allAsBinary=True)[0]) == value


def placeholder_key_makes_no_empty_signature():
    init_token("test")
    with library() as module:
        session = log_in(module, "test")
        sect233k1 = bytes.fromhex("06052b8104001a")
        template = [(p11.CKA_CLASS, p11.CKO_PRIVATE_KEY), (p11.CKA_KEY_TYPE, p11.CKK_EC), (p11.CKA_EC_PARAMS, sect233k1)]
        key = session.createObject([*template, (p11.CKA_VALUE, bytes([7] * 28)), (p11.CKA_SIGN, True)])
        assert module.lib.C_SignInit(session.session, p11.Mechanism(p11.CKM_ECDSA).to_native(), key) == p11.CKR_FUNCTION_FAILED


def dual_functions_without_operation_are_not_supported():
    init_token("test")
    with library() as module:
        session = log_in(module, "test")
        for name in "DigestEncrypt", "DecryptDigest", "SignEncrypt", "DecryptVerify":
            assert output(f"C_{name}Update", session, bytes(16)) == p11.CKR_FUNCTION_NOT_SUPPORTED


def agreed_aes_key_without_a_length_has_32_bytes():
    init_token("test")
    with library() as module:
        session = log_in(module, "test")
        p384, generation = bytes.fromhex("06052b81040022"), p11.Mechanism(p11.CKM_EC_KEY_PAIR_GEN)
        public, private = session.generateKeyPair([(p11.CKA_EC_PARAMS, p384)], [(p11.CKA_DERIVE, True)], generation)
        value = lambda key, kind: bytes(session.getAttributeValue(key, [kind], allAsBinary=True)[0])
        ecdh = p11.ECDH1_DERIVE_Mechanism(value(public, p11.CKA_EC_POINT))
        readable = [(p11.CKA_CLASS, p11.CKO_SECRET_KEY), (p11.CKA_SENSITIVE, False), (p11.CKA_EXTRACTABLE, True)]
        secret, aes = (value(session.deriveKey(private, [*readable, (p11.CKA_KEY_TYPE, kind)], ecdh), p11.CKA_VALUE)
                       for kind in (p11.CKK_GENERIC_SECRET, p11.CKK_AES))
        assert (len(secret), aes) == (48, secret[-32:])


def variable_selects_softhsms_names():
    info = lambda variable, module="$MODULE": shell(f"{variable} pkcs11-tool --module {module} --show-info | grep -E '^(Manu|Library)'")
    assert info("STRONGROOM_SOFTHSM2_NAMES=1") == info("", SOFTHSM2.module)
    assert "Strongroom" in info("") == info("STRONGROOM_SOFTHSM2_NAMES=0")
    assert "must be 1 or 0" in shell("STRONGROOM_SOFTHSM2_NAMES=yes pkcs11-tool --module $MODULE --show-info", code=1)


COMMON = [label_ends_at_nul, gcm_encrypts_each_part_at_once, placeholder_keys_are_stored, dual_functions_without_operation_are_not_supported,
          agreed_aes_key_without_a_length_has_32_bytes]
cases_on(SOFTHSM2, *COMMON)
cases_on(OURS, *COMMON, gcm_gives_nothing_after_a_refusal, placeholder_key_makes_no_empty_signature, variable_selects_softhsms_names)
finish("lax_calls")
