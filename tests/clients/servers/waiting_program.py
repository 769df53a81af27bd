"""A PKCS#11 program that uses a key with a quorum. It prints each result on a line: the code, and the output in hex.

python waiting_program.py MODULE sign|wrap|decrypt [CIPHERTEXT]

While `sign` waits, another thread obeys the lines `sign` and `logout` of the input. It uses ctypes, because PyKCS11 holds
the interpreter's lock during a call and chooses the buffers itself.
"""

import os
import sys
import threading
from ctypes import CDLL, byref, c_char_p, c_ulong, c_void_p, cast, create_string_buffer

from PyKCS11 import CKA_LABEL, CKF_OS_LOCKING_OK, CKF_SERIAL_SESSION, CKM_AES_KEY_WRAP, CKM_ECDSA_SHA256, CKM_RSA_PKCS, CKR, CKU_USER

module, mode, *ciphertext = sys.argv[1:]
library = CDLL(module)


def attempt(function, *arguments):
    return CKR[getattr(library, function)(*(c_ulong(it) if isinstance(it, int) else it for it in arguments))]


def call(function, *arguments):
    code = attempt(function, *arguments)
    assert code == "CKR_OK", (function, code)


def struct(*fields):
    return (c_ulong * len(fields))(*fields)


def open_session():
    session = c_ulong()
    call("C_OpenSession", slots[0], CKF_SERIAL_SESSION, None, None, byref(session))
    return session


def find(session, label):
    key, count = c_ulong(), c_ulong()
    call("C_FindObjectsInit", session, struct(CKA_LABEL, cast(c_char_p(label), c_void_p).value, len(label)), 1)
    call("C_FindObjects", session, byref(key), 1, byref(count))
    call("C_FindObjectsFinal", session)
    assert count.value == 1, label
    return key


def report(name, value=""):
    os.write(1, f"{name} {value}\n".encode())


def call_with_output(size, function, *arguments):
    """A size of None asks for the length. Returns the length that the module has set."""
    output, length = size and create_string_buffer(size), c_ulong(size or 0)
    code = attempt(function, *arguments, output, byref(length))
    report(code, output.raw[:length.value].hex() if output and code == "CKR_OK" else "")
    return length.value


def sign(session, label):
    call("C_SignInit", session, struct(CKM_ECDSA_SHA256, 0, 0), find(session, label))
    call_with_output(64, "C_Sign", session, b"message", 7)


def obey_input():
    session = open_session()
    for line in sys.stdin:
        if line == "logout\n":
            report(attempt("C_Logout", session))
        else:
            sign(session, b"free")


call("C_Initialize", struct(0, 0, 0, 0, CKF_OS_LOCKING_OK, 0))
slots, pin = struct(0), os.environ["CLOUDHSM_PIN"].encode()
call("C_GetSlotList", 1, slots, byref(c_ulong(1)))
main = open_session()
call("C_Login", main, CKU_USER, pin, len(pin))
if mode == "sign":
    other = threading.Thread(target=obey_input)
    other.start()
    sign(main, b"root")
    other.join()
elif mode == "wrap":
    wrap = "C_WrapKey", main, struct(CKM_AES_KEY_WRAP, 0, 0), find(main, b"wrapping"), find(main, b"payload")
    call_with_output(call_with_output(None, *wrap), *wrap)
else:
    data = bytes.fromhex(ciphertext[0])
    call("C_DecryptInit", main, struct(CKM_RSA_PKCS, 0, 0), find(main, b"rsa"))
    decrypt = "C_Decrypt", main, data, len(data)
    call_with_output(call_with_output(1, *decrypt), *decrypt)
call("C_Finalize", None)
