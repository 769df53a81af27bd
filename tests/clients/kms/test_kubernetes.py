"""The KMS v2 plugin, called by gRPC's own library in the API server's order."""

import grpc
from google.protobuf import descriptor_pb2, message_factory
from harness import failure, raises, strongroom
from support import *

# The fields of Kubernetes' api.proto, in the order of their numbers.
FIELDS = {
    "StatusRequest": [], "StatusResponse": ["version", "healthz", "key_id"],
    "EncryptRequest": ["plaintext", "uid"], "EncryptResponse": ["ciphertext", "key_id"],
    "DecryptRequest": ["ciphertext", "uid", "key_id"], "DecryptResponse": ["plaintext"],
}
field = lambda number, name: {"name": name, "number": number, "type": "TYPE_BYTES" if name.endswith("text") else "TYPE_STRING"}
MESSAGES = message_factory.GetMessages([descriptor_pb2.FileDescriptorProto(name="api.proto", syntax="proto3", message_type=[
    {"name": name, "field": [field(*it) for it in enumerate(fields, 1)]} for name, fields in FIELDS.items()])])
SOCKET = f"unix://{os.getcwd()}/kms.sock"


def call(method, package="v2", **fields):
    # As Kubernetes does: this library would send the socket's path, which is no valid authority.
    with grpc.insecure_channel(SOCKET, [("grpc.default_authority", "localhost")]) as channel:
        answer = channel.unary_unary(f"/{package}.KeyManagementService/{method}")(MESSAGES[method + "Request"](**fields).SerializeToString())
    return MESSAGES[method + "Response"].FromString(answer)


def status_of(method, **fields):
    with raises(grpc.RpcError) as caught:
        call(method, **fields)
    return caught.exception.code().name


def test_the_key_id_follows_the_key_and_never_comes_back():
    first, second, seed = new_key(), new_key(), os.urandom(32)
    kms.create_alias(AliasName="alias/kubernetes", TargetKeyId=first)
    point_at = lambda key: lambda: kms.update_alias(AliasName="alias/kubernetes", TargetKeyId=key)
    made = []
    with gateway("--kubernetes", SOCKET):
        assert os.stat("kms.sock").st_mode & 0o777 == 0o600
        assert "in use" in failure("kms", "--kubernetes", SOCKET)
        for change in [lambda: None, lambda: kms.rotate_key_on_demand(KeyId=first), point_at(second), point_at(first)]:
            change()
            status = call("Status")
            made.append(call("Encrypt", plaintext=seed, uid="1"))
            assert (status.version, status.healthz, status.key_id) == ("v2", "ok", made[-1].key_id)
        assert len({it.key_id for it in made}) == 4
        kms.update_key_description(KeyId=first, Description="no new version")
        kill_leader()
        assert call("Status").key_id == status.key_id
    with gateway("--kubernetes", SOCKET):
        assert call("Status").key_id == status.key_id
        assert {call("Decrypt", ciphertext=it.ciphertext, uid="2", key_id=it.key_id).plaintext for it in made} == {seed}
        assert status_of("Decrypt", ciphertext=encrypted(first)) == status_of("Encrypt") == "INVALID_ARGUMENT"
        assert status_of("Status", package="v1beta1") == "UNIMPLEMENTED"
        kms.disable_key(KeyId=first)
        assert status_of("Status") == "FAILED_PRECONDITION"
    strongroom("up")
