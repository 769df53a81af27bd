"""OpenBao's seal library with an AES key and an RSA key, both use only. Its argument is the program of `openbao/`."""

import os
import sys

from harness import finish, run
from kmip.core import enums
from ttlv import ACTIVE, Client, add_client, attribute

add_client("openbao")
client = Client("openbao")
rsa = [attribute("Cryptographic Algorithm", enums.CryptographicAlgorithm.RSA), attribute("Cryptographic Length", 2048), ACTIVE]
(_, private), _ = client.call("CREATE_KEY_PAIR", common_template_attribute=rsa)
for key, algorithm in [(client.create(ACTIVE), "AES_GCM"), (private, "RSA_OAEP_SHA256")]:
    run(sys.argv[1], os.environ["STRONGROOM_KMIP"], key, algorithm, cwd="openbao")
finish("with_openbao")
