"""A program that signs and makes keys without a pause, as an ordinary user. It prints a line for each call's result.

python application.py UID PIN
"""

import itertools
import os
import sys
import time

import PyKCS11

P256 = bytes.fromhex("06082a8648ce3d030107")

user, pin = int(sys.argv[1]), sys.argv[2]
os.setgroups([])
os.setgid(user)
os.setuid(user)
library = PyKCS11.PyKCS11Lib()
library.load(os.environ.get("STRONGROOM_PKCS11", "/usr/lib/strongroom/libstrongroom_pkcs11.so"))
session = library.openSession(library.getSlotList(tokenPresent=True)[0], PyKCS11.CKF_RW_SESSION)
session.login(pin)
token = [(PyKCS11.CKA_TOKEN, True), (PyKCS11.CKA_LABEL, "signer")]
public, private = session.generateKeyPair([*token, (PyKCS11.CKA_EC_PARAMS, P256), (PyKCS11.CKA_VERIFY, True)],
                                          [*token, (PyKCS11.CKA_SIGN, True)], PyKCS11.MechanismECGENERATEKEYPAIR)
ecdsa = PyKCS11.Mechanism(PyKCS11.CKM_ECDSA)
for number in itertools.count():
    try:
        digest = os.urandom(32)
        assert session.verify(public, digest, session.sign(private, digest, ecdsa), ecdsa)
        session.generateKey([(PyKCS11.CKA_TOKEN, True), (PyKCS11.CKA_LABEL, f"key-{number}"), (PyKCS11.CKA_VALUE_LEN, 32)])
        print(f"made key-{number}", flush=True)
    except PyKCS11.PyKCS11Error as error:
        print(f"failed {error}", flush=True)
    time.sleep(0.05)
