"""PyKMIP's own integration tests, from its source package."""

import os
import re
import sys
from importlib.metadata import version
from pathlib import Path

from harness import execute, finish, shell
from ttlv import add_product

WRONG_LENGTH = "it declares an RSA key of 1024 bits as 2048"
FAILURES = {
    "TestIntegration::test_private_key_register_get_destroy": WRONG_LENGTH,
    "TestIntegration::test_public_key_register_get_destroy": WRONG_LENGTH,
    "TestProxyKmipClientIntegration::test_private_key_register_get_destroy": "it labels PKCS#1 as PKCS#8, and expects those bytes back",
    "TestProxyKmipClientIntegration::test_create_getattributes_locate_destroy": "IDEA",
    "TestProxyKmipClientIntegration::test_modify_delete_attribute": "IDEA",
    "TestProxyKmipClientIntegration::test_derive_key_using_encryption": "Blowfish",
    "TestProxyKmipClientIntegration::test_derive_key_using_nist_800_108c": "an AES key of 512 bits",
    "TestProxyKmipClientIntegration::test_derive_key_using_pbkdf2": "an AES key of 160 bits",
    "TestProxyKmipClientIntegration::test_register_wrapped_get_destroy": "a key that is wrapped by an object that does not exist",
}

shell(f"{os.environ['PIP']} --python {sys.executable} download --no-deps --no-binary pykmip pykmip=={version('pykmip')} && tar xf pykmip-*.tar.gz")
Path(".pykmip").mkdir()
Path(".pykmip/pykmip.conf").write_text(add_product("suite", "pykmip", "--may-fetch"))
files = [f"kmip/tests/integration/services/test_{name}.py" for name in ["integration", "proxykmipclient"]]
output = execute(sys.executable, "-m", "pytest", "-q", *files, cwd=f"pykmip-{version('pykmip')}", env={"HOME": os.getcwd()}).stdout
assert set(re.findall(r"^FAILED \S+\.py::(\S+)", output, re.MULTILINE)) == set(FAILURES) and " 28 passed" in output, output
print(output.splitlines()[-1])
finish("pykmip_suite")
