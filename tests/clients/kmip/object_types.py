"""Certificates, opaque objects, split keys and Derive Key. The results of derivations are compared with PyKMIP's server code."""

import os
import ssl
from pathlib import Path

from harness import case, finish
from kmip.core import enums
from kmip.pie import objects
from kmip.pie.client import ProxyKmipClient
from kmip.services.server.crypto import CryptographyEngine
from ttlv import ACTIVE, AES_256, SECRET_DATA, SYMMETRIC_KEY, Client, add_client, address, attribute, fields, one, refusal

DERIVES = attribute("Cryptographic Usage Mask", 0x200)
SHA_256, Method = enums.HashingAlgorithm.SHA_256, enums.DerivationMethod


def derive(client, base, *attributes, method=Method.NIST800_108_C, kind=SYMMETRIC_KEY, **parameters):
    given = fields(cryptographic_parameters=fields(hashing_algorithm=SHA_256), **parameters)
    answer = client.on(base, "DERIVE_KEY", object_type=kind, derivation_method=method, derivation_parameters=given,
                       template_attribute=[*AES_256, *attributes])
    return one(answer, "UNIQUE_IDENTIFIER")


add_client("db", "--may-fetch")
add_client("app")
db, app = Client("db"), Client("app")

with case("objects_come_back_unchanged"):
    certificate = objects.X509Certificate(ssl.PEM_cert_to_DER_cert(Path("db/ca.crt").read_text()))
    share = objects.SplitKey(enums.CryptographicAlgorithm.AES, 128, os.urandom(16), split_key_parts=3, key_part_identifier=1,
                             split_key_threshold=2, split_key_method=enums.SplitKeyMethod.XOR)
    for name, given in [("app", certificate), ("db", objects.OpaqueObject(os.urandom(3200), enums.OpaqueDataType.NONE)), ("db", share)]:
        with ProxyKmipClient(*address(), cert=f"{name}/client.crt", key=f"{name}/client.key", ca=f"{name}/ca.crt") as client:
            identifier = client.register(given)
            client.activate(identifier)
            client.get_attributes(identifier)
            assert client.get(identifier) == given
        assert refusal(Client(name).on, identifier, "ENCRYPT", data=b"text").reason == "ILLEGAL_OPERATION"
    assert len(app.locate(attribute("Certificate Type", enums.CertificateType.X_509))) == 1

with case("use_only_client_stores_no_opaque_object"):
    opaque = fields(opaque_data_type=enums.OpaqueDataType.NONE, opaque_data_value=b"lost")
    assert "--may-fetch" in refusal(app.call, "REGISTER", object_type=enums.ObjectType.OPAQUE_DATA, opaque_object=opaque).message

with case("unsupported_type_is_named"):
    assert "(PGP Key)" in refusal(db.call, "REGISTER", object_type=enums.ObjectType.PGP_KEY, pgp_key=[]).message
    assert "(Template)" in refusal(db.call, "REGISTER", object_type=enums.ObjectType.TEMPLATE, template=[]).message
    assert "(ENCRYPT)" in refusal(derive, db, db.create(DERIVES), method=Method.ENCRYPT).message

with case("derivations_match_pykmips"):
    value = os.urandom(32)
    secret, aes = db.register(value, DERIVES, secret_type=2), db.register(value, DERIVES)
    for method, parameters in [(Method.HASH, {}), (Method.HMAC, {"derivation_data": b"data", "salt": b"salt"}),
                               (Method.NIST800_108_C, {"derivation_data": b"data"}), (Method.PBKDF2, {"salt": b"salt", "iteration_count": 9})]:
        expected = CryptographyEngine().derive_key(method, 32, key_material=value, hash_algorithm=SHA_256, **parameters)
        for base, kind in [(secret, SYMMETRIC_KEY), (secret if method == Method.HMAC else aes, SECRET_DATA)]:
            assert db.value(derive(db, base, method=method, kind=kind, **parameters)) == expected, method

with case("derived_key_is_no_more_readable_than_its_base"):
    for name, value in [("Extractable", False), ("Sensitive", True)]:
        base = db.create(ACTIVE, DERIVES, attribute(name, value))
        assert refusal(db.value, derive(db, base)).reason == "PERMISSION_DENIED"
        assert name in refusal(derive, db, base, attribute(name, not value)).message
    base = app.create(ACTIVE, DERIVES)
    assert refusal(app.value, derive(app, base)).reason == "PERMISSION_DENIED"
    assert refusal(derive, app, base, method=Method.PBKDF2, salt=b"salt", iteration_count=1).reason == "PERMISSION_DENIED"

with case("derivation_needs_usage_and_state"):
    revoked = app.create(ACTIVE, attribute("Cryptographic Usage Mask", 0x3EF))
    derive(app, revoked)
    app.revoke(revoked)
    for base in [revoked, app.create(ACTIVE), app.create(DERIVES), app.create(ACTIVE, attribute("Cryptographic Usage Mask", 0x3FF))]:
        assert refusal(derive, app, base).reason == "PERMISSION_DENIED"
finish("object_types")
