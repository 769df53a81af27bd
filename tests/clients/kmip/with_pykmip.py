"""PyKMIP's client, in each version. `cryptography` checks the HSM's results."""

import os

from cryptography.hazmat.primitives import hashes, hmac, keywrap, serialization
from cryptography.hazmat.primitives.asymmetric import padding, rsa
from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes
from harness import case, finish
from kmip.core import enums
from kmip.core.factories.attributes import AttributeFactory
from kmip.pie import objects
from kmip.pie.client import ProxyKmipClient
from kmip.pie.exceptions import KmipOperationFailure
from ttlv import add_client, address

Algorithm, Mask, Reason = enums.CryptographicAlgorithm, enums.CryptographicUsageMask, enums.ResultReason


def connect(name, minor):
    host, port = address()
    return ProxyKmipClient(host, port, f"{name}/client.crt", f"{name}/client.key", f"{name}/ca.crt", config_file=os.devnull,
                           kmip_version=enums.KMIPVersion[f"KMIP_1_{minor}"])


def reason(call, *arguments, **named):
    try:
        call(*arguments, **named)
    except KmipOperationFailure as failure:
        return failure.reason
    raise AssertionError("not refused")


def life_cycle(client, label):
    key = client.create(Algorithm.AES, 256, name=label)
    named = [AttributeFactory().create_attribute(enums.AttributeType.NAME, label)]
    assert client.locate(attributes=named) == [key]
    value = client.get(key).value
    assert len(value) == 32
    client.activate(key)
    assert "State" in client.get_attribute_list(key)
    found = {it.attribute_name.value: it.attribute_value for it in client.get_attributes(key)[1]}
    assert found["State"].value == enums.State.ACTIVE
    assert reason(client.destroy, key) == Reason.PERMISSION_DENIED
    new = client.rekey(key)
    assert client.locate(attributes=named) == [new]
    assert client.get(new).value != value
    client.modify_attribute(new, attribute=AttributeFactory().create_attribute(enums.AttributeType.NAME, label + "!"))
    assert client.locate(attributes=named) == []
    client.delete_attribute(new, attribute_name="Name")
    client.revoke(enums.RevocationReasonCode.CESSATION_OF_OPERATION, key)
    client.destroy(key)
    assert reason(client.get, key) == Reason.ITEM_NOT_FOUND
    for length in [1, 800, 801, 3200]:
        secret = os.urandom(length)
        assert client.get(client.register(objects.SecretData(secret, enums.SecretDataType.PASSWORD))).value == secret


def symmetric(client):
    value, iv, text = os.urandom(32), os.urandom(16), os.urandom(32)
    masks = [Mask.ENCRYPT, Mask.DECRYPT, Mask.MAC_GENERATE, Mask.WRAP_KEY]
    key = client.register(objects.SymmetricKey(Algorithm.AES, 256, value, masks))
    cbc = {"cryptographic_algorithm": Algorithm.AES, "block_cipher_mode": enums.BlockCipherMode.CBC}
    assert reason(client.encrypt, text, key, cbc, iv) == Reason.PERMISSION_DENIED
    client.activate(key)
    for mode, theirs in [(enums.BlockCipherMode.CBC, modes.CBC(iv)), (enums.BlockCipherMode.CTR, modes.CTR(iv))]:
        encrypted, _ = client.encrypt(text, key, {"block_cipher_mode": mode}, iv)
        assert encrypted == Cipher(algorithms.AES(value), theirs).encryptor().update(text)
    padded = {**cbc, "padding_method": enums.PaddingMethod.PKCS5}
    encrypted, iv = client.encrypt(b"text", key, padded)
    assert client.decrypt(encrypted, key, padded, iv) == b"text"
    theirs = hmac.HMAC(value, hashes.SHA512())
    theirs.update(text)
    theirs.verify(client.mac(text, key, Algorithm.HMAC_SHA512)[1])
    other = client.create(Algorithm.AES, 128)
    wrapped = client.get(other, {
        "wrapping_method": enums.WrappingMethod.ENCRYPT, "encoding_option": enums.EncodingOption.NO_ENCODING,
        "encryption_key_information": {"unique_identifier": key,
                                       "cryptographic_parameters": {"block_cipher_mode": enums.BlockCipherMode.NIST_KEY_WRAP}}})
    assert keywrap.aes_key_unwrap(value, wrapped.value) == client.get(other).value


def asymmetric(client):
    public, private = client.create_key_pair(Algorithm.RSA, 2048, public_usage_mask=[Mask.VERIFY], private_usage_mask=[Mask.SIGN])
    client.activate(public)
    client.activate(private)
    pss = {"padding_method": enums.PaddingMethod.PSS, "hashing_algorithm": enums.HashingAlgorithm.SHA_256}
    signature, scheme = client.sign(b"text", private, pss), padding.PSS(padding.MGF1(hashes.SHA256()), 32)
    serialization.load_der_public_key(client.get(public).value).verify(signature, b"text", scheme, hashes.SHA256())
    theirs = serialization.load_der_private_key(client.get(private).value, None).sign(b"text", scheme, hashes.SHA256())
    assert client.signature_verify(b"text", theirs, public, pss) == enums.ValidityIndicator.VALID
    assert client.signature_verify(b"other", theirs, public, pss) == enums.ValidityIndicator.INVALID

    outside = rsa.generate_private_key(65537, 2048)
    der = outside.private_bytes(serialization.Encoding.DER, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
    registered = client.register(objects.PrivateKey(Algorithm.RSA, 2048, der, enums.KeyFormatType.PKCS_8, [Mask.DECRYPT]))
    client.activate(registered)
    encrypted = outside.public_key().encrypt(b"text", padding.OAEP(padding.MGF1(hashes.SHA256()), hashes.SHA256(), None))
    assert client.decrypt(encrypted, registered, {**pss, "padding_method": enums.PaddingMethod.OAEP}) == b"text"
    assert serialization.load_der_private_key(client.get(registered).value, None).private_numbers() == outside.private_numbers()


add_client("pykmip", "--may-fetch")
for minor in range(5):
    with case(f"version_1.{minor}"), connect("pykmip", minor) as opened:
        life_cycle(opened, f"key of 1.{minor}")
        if minor in [2, 4]:
            symmetric(opened)
            asymmetric(opened)
finish("with_pykmip")
