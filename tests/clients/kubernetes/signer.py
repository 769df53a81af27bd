"""A pod's program. It logs in once, and signs with a token key and a session key until SIGTERM or the first failed call."""

import os
import signal
import sys
import time

import PyKCS11 as p11

P256 = bytes.fromhex("06082a8648ce3d030107")
ECDSA = p11.Mechanism(p11.CKM_ECDSA)

signal.signal(signal.SIGTERM, lambda *_: sys.exit())
library = p11.PyKCS11Lib()
library.load("/opt/strongroom/libstrongroom_pkcs11.so")
session = library.openSession(library.getSlotList(tokenPresent=True)[0], p11.CKF_RW_SESSION)
session.login("ignored")
pairs = [session.generateKeyPair([(p11.CKA_TOKEN, on_token), (p11.CKA_EC_PARAMS, P256), (p11.CKA_VERIFY, True)],
                                 [(p11.CKA_TOKEN, on_token), (p11.CKA_SIGN, True)], p11.MechanismECGENERATEKEYPAIR)
         for on_token in [True, False]]
while True:
    began, digest = time.monotonic(), os.urandom(32)
    for public, private in pairs:
        assert session.verify(public, digest, session.sign(private, digest, ECDSA), ECDSA)
    print(f"signed {began}", flush=True)
    time.sleep(0.02)
