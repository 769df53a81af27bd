"""The gateway on a cluster in FIPS mode."""

from harness import for_each
from support import *

# These cases run here too.
from test_cryptography import (  # noqa: F401
    test_a_shared_secret_is_the_peers,
    test_macs_are_hmacs,
    test_ml_kem_secrets_are_the_peers,
    test_rsa_ciphertexts_that_openssl_makes_offline_open,
    test_the_context_must_be_the_same_in_all_but_its_order,
    test_the_specifications_vectors_open_under_a_key_with_a_chosen_id,
)


@for_each(["RSA_2048", "ECC_NIST_P256", "ECC_SECG_P256K1", "ML_DSA_44"])
def test_keys_sign(spec):
    key = new_key(spec, "SIGN_VERIFY")
    for algorithm in described(key)["SigningAlgorithms"]:
        members = {"KeyId": key, "Message": b"m", "SigningAlgorithm": algorithm}
        assert kms.verify(Signature=kms.sign(**members)["Signature"], **members)["SignatureValid"]


def test_data_keys_open_after_a_rotation():
    key, pair = kms.generate_data_key(KeyId=EXAMPLE, NumberOfBytes=32), kms.generate_data_key_pair(KeyId=EXAMPLE, KeyPairSpec="ECC_NIST_P256")
    kms.rotate_key_on_demand(KeyId=key["KeyId"])
    assert decrypted(key["CiphertextBlob"]) == key["Plaintext"]
    assert decrypted(pair["PrivateKeyCiphertextBlob"]) == pair["PrivateKeyPlaintext"]


def test_ed25519_is_unsupported():
    refused("UnsupportedOperation", new_key, spec="ECC_NIST_EDWARDS25519", usage="SIGN_VERIFY")
    refused("UnsupportedOperation", kms.generate_data_key_pair, KeyId=EXAMPLE, KeyPairSpec="ECC_NIST_EDWARDS25519")
