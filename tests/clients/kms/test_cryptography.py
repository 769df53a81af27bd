"""Every algorithm against another implementation, and the faults that KMS emulators are known for."""

import hmac

from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
from harness import for_each, run
from support import *

DER = serialization.Encoding.DER
spki = lambda key: key.public_bytes(DER, serialization.PublicFormat.SubjectPublicKeyInfo)
pkcs8 = lambda key: key.private_bytes(DER, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())

# Only `up` makes it.
if not kms.list_aliases()["Aliases"]:
    kms.create_alias(AliasName=EXAMPLE, TargetKeyId=new_key())


def test_a_ciphertext_opens_with_any_name_of_its_key_or_none_and_with_no_other_key():
    key = new_key()
    alias = new_alias(key)
    for name in [key, key[-36:], alias, ARN + alias]:
        made = kms.encrypt(KeyId=name, Plaintext=b"secret")
        opened = kms.decrypt(KeyId=name, CiphertextBlob=made["CiphertextBlob"])
        assert (made["KeyId"], opened["KeyId"], opened["Plaintext"]) == (key, key, b"secret")
    assert opened["KeyMaterialId"] == described(key)["CurrentKeyMaterialId"]
    assert decrypted(made["CiphertextBlob"]) == b"secret"
    refused("IncorrectKey", decrypted, blob=made["CiphertextBlob"], KeyId=EXAMPLE)
    for other in [new_key("HMAC_256", "GENERATE_VERIFY_MAC"), new_key("ECC_NIST_P256", "SIGN_VERIFY")]:
        refused("IncorrectKey", decrypted, blob=made["CiphertextBlob"], KeyId=other)
        refused("IncorrectKey", kms.re_encrypt, CiphertextBlob=made["CiphertextBlob"], SourceKeyId=other, DestinationKeyId=key)
        refused("InvalidKeyUsage", decrypted, blob=b"no ciphertext", KeyId=other)
    for name in ["alias/none", str(uuid.uuid4()), "x", key.replace("sr-central", "us-east"), ARN + "account"]:
        refused("NotFound", encrypted, key=name)


def test_the_context_must_be_the_same_in_all_but_its_order():
    blob = encrypted(EXAMPLE, EncryptionContext={"ab": "c", "z": "ü"})
    assert decrypted(blob, EncryptionContext={"z": "ü", "ab": "c"}, KeyId=EXAMPLE) == b"secret"
    for other in [{}, {"a": "bc", "z": "ü"}, {"AB": "c", "z": "ü"}, {"ab": "c"}, {"ab": "c", "z": "ü", "": ""}]:
        refused("InvalidCiphertext", decrypted, blob=blob, EncryptionContext=other)


def test_no_byte_of_a_ciphertext_can_change_and_no_salt_repeats():
    blob = encrypted(EXAMPLE, bytes(32))
    assert len(blob) == 97
    for at in range(len(blob)):
        refused("InvalidCiphertext", decrypted, blob=blob[:at] + bytes([blob[at] ^ 1]) + blob[at + 1:])
    for length in [1, 21, 37, 49, 96]:
        refused("InvalidCiphertext", decrypted, blob=blob[:length])
    assert len({encrypted(EXAMPLE)[21:37] for _ in range(20)}) == 20


def test_the_specifications_vectors_open_under_a_key_with_a_chosen_id():
    tags = [{"TagKey": "_custom_id_", "TagValue": VECTORS["key_id"]}]
    bring(new_key(Origin="EXTERNAL", Tags=tags), bytes.fromhex(VECTORS["material"]))
    opened = [decrypted(bytes.fromhex(it["ciphertext"]), EncryptionContext=it["context"]).hex() for it in VECTORS["kms"]]
    assert opened == [VECTORS["plaintext"]] * 2
    refused("AlreadyExists", new_key, Tags=tags)


def test_old_ciphertexts_open_after_rotations_and_move_to_the_new_material():
    key, blobs = new_key(), []
    for _ in range(25):
        blobs.append(encrypted(key, EncryptionContext={"a": "1"}))
        kms.rotate_key_on_demand(KeyId=key)
    refused("LimitExceeded", kms.rotate_key_on_demand, KeyId=key)
    *old, current = [it["KeyMaterialId"] for it in kms.list_key_rotations(KeyId=key, IncludeKeyMaterial="ALL_KEY_MATERIAL")["Rotations"]]
    assert len({*old, current}) == 26
    for blob, material in zip(blobs, old):
        moved = kms.re_encrypt(CiphertextBlob=blob, SourceEncryptionContext={"a": "1"}, DestinationKeyId=key)
        assert (moved["SourceKeyMaterialId"], moved["DestinationKeyMaterialId"]) == (material, current)
        assert decrypted(moved["CiphertextBlob"]) == b"secret"


def test_data_keys_and_pairs_are_what_their_ciphertexts_hold():
    for members, length in [({"KeySpec": "AES_128"}, 16), ({"KeySpec": "AES_256"}, 32), ({"NumberOfBytes": 1024}, 1024)]:
        made = kms.generate_data_key(KeyId=EXAMPLE, **members)
        hidden = kms.generate_data_key_without_plaintext(KeyId=EXAMPLE, **members)
        assert decrypted(made["CiphertextBlob"]) == made["Plaintext"] != decrypted(hidden["CiphertextBlob"])
        assert len(made["Plaintext"]) == len(kms.generate_random(NumberOfBytes=length)["Plaintext"]) == length
    for members in [{}, {"KeySpec": "AES_256", "NumberOfBytes": 32}, {"NumberOfBytes": 1025}, {"NumberOfBytes": 0}]:
        refused("Validation", kms.generate_data_key, KeyId=EXAMPLE, **members)
    for spec in ["RSA_2048", "ECC_NIST_P521", "ECC_SECG_P256K1", "ECC_NIST_EDWARDS25519", "ML_DSA_44", "ML_KEM_768"]:
        made = kms.generate_data_key_pair_without_plaintext(KeyId=EXAMPLE, KeyPairSpec=spec)
        private = serialization.load_der_private_key(decrypted(made["PrivateKeyCiphertextBlob"]), None)
        assert spki(private.public_key()) == made["PublicKey"]
    made = kms.generate_data_key_pair(KeyId=EXAMPLE, KeyPairSpec="ECC_NIST_P256")
    assert decrypted(made["PrivateKeyCiphertextBlob"]) == made["PrivateKeyPlaintext"]


def test_rsa_ciphertexts_that_openssl_makes_offline_open():
    key = new_key("RSA_2048")
    Path("public.der").write_bytes(kms.get_public_key(KeyId=key)["PublicKey"])
    for bits, most in [(1, 214), (256, 190)]:
        algorithm = {"EncryptionAlgorithm": f"RSAES_OAEP_SHA_{bits}"}
        run("openssl", "pkeyutl", "-encrypt", "-pubin", "-keyform", "DER", "-inkey", "public.der", "-out", "blob",
            "-pkeyopt", "rsa_padding_mode:oaep", "-pkeyopt", f"rsa_oaep_md:sha{bits}", input="offline")
        assert decrypted(Path("blob").read_bytes(), KeyId=key, **algorithm) == b"offline"
        blob = encrypted(key, bytes(most), **algorithm)
        assert len(blob) == 256 and decrypted(blob, KeyId=key, **algorithm) == bytes(most)
        refused("Validation", encrypted, key=key, plaintext=bytes(most + 1), **algorithm)
    refused("Validation", encrypted, key=key, EncryptionContext={"a": "b"}, **algorithm)
    refused("Validation", decrypted, blob=blob, **algorithm)
    for bad in [blob[::-1], blob[1:], b"\xff" * 256]:
        refused("InvalidCiphertext", decrypted, blob=bad, KeyId=key, **algorithm)
    refused("InvalidKeyUsage", encrypted, key=key)
    refused("InvalidKeyUsage", kms.generate_data_key, KeyId=key, NumberOfBytes=32)
    refused("InvalidKeyUsage", kms.sign, KeyId=key, Message=b"m", SigningAlgorithm="RSASSA_PSS_SHA_256")
    assert spki(public_key(new_key("RSA_2048"))) != Path("public.der").read_bytes()


@for_each(["RSA_3072", "ECC_NIST_P256", "ECC_NIST_P384", "ECC_NIST_P521", "ECC_SECG_P256K1"])
def test_signatures_of_messages_and_of_digests_verify_elsewhere(spec):
    key = new_key(spec, "SIGN_VERIFY")
    algorithms = described(key)["SigningAlgorithms"]
    assert len(algorithms) == (6 if "RSA" in spec else 1)
    for algorithm in algorithms:
        digest = getattr(hashes, "SHA" + algorithm[-3:])()
        scheme = padding.PSS(padding.MGF1(digest), digest.digest_size) if "PSS" in algorithm else padding.PKCS1v15()
        how = [scheme, digest] if "RSA" in spec else [ec.ECDSA(digest)]
        for kind, message in [("RAW", b"m"), ("DIGEST", hashlib.new(digest.name, b"m").digest())]:
            members = {"KeyId": key, "SigningAlgorithm": algorithm, "MessageType": kind}
            signature = kms.sign(Message=message, **members)["Signature"]
            public_key(key).verify(signature, b"m", *how)
            assert kms.verify(Message=message, Signature=signature, **members)["SignatureValid"]
            refused("KMSInvalidSignature", kms.verify, Message=bytes(len(message)), Signature=signature, **members)
            refused("KMSInvalidSignature", kms.verify, Message=message, Signature=signature[1:], **members)
        refused("Validation", kms.sign, Message=b"no digest", **members)


def test_ed25519_and_ml_dsa_take_their_own_message_types():
    members = {"KeyId": new_key("ECC_NIST_EDWARDS25519", "SIGN_VERIFY"), "Message": bytes(64)}
    public_key(members["KeyId"]).verify(kms.sign(SigningAlgorithm="ED25519_SHA_512", **members)["Signature"], bytes(64))
    refused("Validation", kms.sign, SigningAlgorithm="ED25519_SHA_512", MessageType="DIGEST", **members)
    refused("Validation", kms.sign, SigningAlgorithm="ED25519_SHA_512", MessageType="PRE_HASH", **members)
    prehashed = {**members, "SigningAlgorithm": "ED25519_PH_SHA_512", "MessageType": "DIGEST"}
    signature = kms.sign(**prehashed)["Signature"]
    assert kms.verify(Signature=signature, **prehashed)["SignatureValid"]
    refused("KMSInvalidSignature", kms.verify, Signature=signature, SigningAlgorithm="ED25519_SHA_512", **members)
    for spec in ["ML_DSA_44", "ML_DSA_65", "ML_DSA_87"]:
        members = {"KeyId": new_key(spec, "SIGN_VERIFY"), "SigningAlgorithm": "ML_DSA_SHAKE_256"}
        public = public_key(members["KeyId"])
        mu = hashlib.shake_256(hashlib.shake_256(public.public_bytes_raw()).digest(64) + b"\0\0m").digest(64)
        for kind, message in [("RAW", b"m"), ("EXTERNAL_MU", mu)]:
            signature = kms.sign(Message=message, MessageType=kind, **members)["Signature"]
            public.verify(signature, b"m")
            assert kms.verify(Message=message, MessageType=kind, Signature=signature, **members)["SignatureValid"]


def test_ed25519ph_gives_the_signature_of_rfc_8032_for_a_message_and_for_its_hash():
    # Section 7.3.
    private = ed25519.Ed25519PrivateKey.from_private_bytes(bytes.fromhex("833fe62409237b9d62ec77587520911e9a759cec1d19755b7da901b96dca3d42"))
    signature = bytes.fromhex("98a70222f0b8121aa9d30f813d683f809e462b469c7ff87639499bb94e6dae41"
                              "31f85042463c2a355a2003d062adf5aaa10b8c61e636062aaad11c2a26083406")
    key, digest = new_key("ECC_NIST_EDWARDS25519", "SIGN_VERIFY", Origin="EXTERNAL"), hashlib.sha512(b"abc").digest()
    bring(key, pkcs8(private))
    members = {"KeyId": key, "SigningAlgorithm": "ED25519_PH_SHA_512"}
    for message in [{"Message": b"abc"}, {"Message": digest, "MessageType": "PRE_HASH"}]:
        assert kms.sign(**message, **members)["Signature"] == signature
        assert kms.verify(Signature=signature, **message, **members)["SignatureValid"]
    # As at AWS, a DIGEST is hashed again.
    assert kms.sign(Message=digest, MessageType="DIGEST", **members)["Signature"] == kms.sign(Message=digest, **members)["Signature"]
    refused("Validation", kms.sign, Message=b"abc", MessageType="PRE_HASH", **members)


@for_each([("ML_KEM_512", 768), ("ML_KEM_768", 1088), ("ML_KEM_1024", 1568)])
def test_ml_kem_secrets_are_the_peers(spec, length):
    key = new_key(spec, "ENCAPSULATE_DECAPSULATE")
    members = {"KeyId": key, "EncapsulationAlgorithm": "ML_KEM"}
    assert described(key)["EncapsulationAlgorithms"] == ["ML_KEM"]
    opened = lambda blob: kms.decapsulate(SharedSecretCiphertextBlob=blob, **members)["SharedSecret"]
    made = kms.encapsulate(**members)
    blob, secret = made["SharedSecretCiphertextBlob"], made["SharedSecret"]
    assert (len(blob), len(secret)) == (length, 32) and opened(blob) == secret != opened(blob[::-1])
    refused("InvalidCiphertext", opened, blob=blob[1:])
    refused("InvalidKeyUsage", kms.encapsulate, **{**members, "KeyId": EXAMPLE})
    kms.create_grant(KeyId=key, GranteePrincipal=IAM + "user/bob", Operations=["Encapsulate", "Decapsulate"])
    # The package cryptography lacks the smallest set.
    if spec != "ML_KEM_512":
        secret, blob = public_key(key).encapsulate()
        assert opened(blob) == secret


def test_a_shared_secret_is_the_peers():
    for spec, curve in [("P256", ec.SECP256R1()), ("P384", ec.SECP384R1()), ("P521", ec.SECP521R1())]:
        key, peer = new_key(f"ECC_NIST_{spec}", "KEY_AGREEMENT"), ec.generate_private_key(curve)
        derive = lambda public: kms.derive_shared_secret(KeyId=key, KeyAgreementAlgorithm="ECDH", PublicKey=public)
        assert derive(spki(peer.public_key()))["SharedSecret"] == peer.exchange(ec.ECDH(), public_key(key))
    for bad in [b"x", spki(ec.generate_private_key(ec.SECP256R1()).public_key()), spki(peer.public_key())[:-8] + bytes(8)]:
        refused("Validation", derive, public=bad)


@for_each([224, 256, 384, 512])
def test_macs_are_hmacs(bits):
    key, material = new_key(f"HMAC_{bits}", "GENERATE_VERIFY_MAC", Origin="EXTERNAL"), os.urandom(bits // 8)
    bring(key, material, "RSAES_OAEP_SHA_1")
    members = {"Message": b"m", "MacAlgorithm": f"HMAC_SHA_{bits}"}
    mac = kms.generate_mac(KeyId=key, **members)["Mac"]
    assert mac == hmac.digest(material, b"m", f"sha{bits}") and kms.verify_mac(KeyId=key, Mac=mac, **members)["MacValid"]
    refused("KMSInvalidMac", kms.verify_mac, KeyId=key, Mac=mac[:-1], **members)
    refused("KMSInvalidMac", kms.verify_mac, KeyId=new_key(f"HMAC_{bits}", "GENERATE_VERIFY_MAC"), Mac=mac, **members)


def test_imported_private_keys_sign_and_must_have_their_keys_spec():
    for spec, private, algorithm in [
        ("RSA_2048", rsa.generate_private_key(65537, 2048), "RSA_AES_KEY_WRAP_SHA_256"),
        ("ECC_NIST_EDWARDS25519", ed25519.Ed25519PrivateKey.generate(), "RSA_AES_KEY_WRAP_SHA_1"),
        ("ECC_NIST_P256", ec.generate_private_key(ec.SECP256R1()), "RSAES_OAEP_SHA_256"),
    ]:
        key = new_key(spec, "SIGN_VERIFY", Origin="EXTERNAL")
        bring(key, pkcs8(private), algorithm)
        assert public_key(key) == private.public_key()
        members = {"KeyId": key, "Message": b"m", "SigningAlgorithm": described(key)["SigningAlgorithms"][0]}
        assert kms.verify(Signature=kms.sign(**members)["Signature"], **members)["SignatureValid"]
    other = new_key("ECC_SECG_P256K1", "SIGN_VERIFY", Origin="EXTERNAL")
    refused("IncorrectKeyMaterial", bring, key=other, material=pkcs8(private))
