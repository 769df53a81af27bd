"""A program that uses the PKCS#11 module. It appends a line to the ledger for each key that the cluster acknowledges.

python key_user.py PIN run             makes and uses keys until it is killed
python key_user.py PIN probe SECONDS   tries for so long to make one key, then prints each key's ciphertext as JSON
"""

import functools
import json
import os
import random
import sys
import time

import PyKCS11

pin, mode = sys.argv[1:3]


@functools.cache
def load_library():
    """Fails while no HSM answers."""
    library = PyKCS11.PyKCS11Lib()
    library.load(os.environ["MODULE"])
    return library


def log_in():
    library = load_library()
    slots = library.getSlotList(tokenPresent=True)
    if not slots:
        raise PyKCS11.PyKCS11Error(PyKCS11.CKR_TOKEN_NOT_PRESENT)
    library.closeAllSessions(slots[0])
    session = library.openSession(slots[0], PyKCS11.CKF_RW_SESSION)
    session.login(pin)
    return session


def ciphertext(session, key):
    return bytes(session.encrypt(key, bytes(16), PyKCS11.Mechanism(PyKCS11.CKM_AES_ECB))).hex()


def record(*words):
    with open("ledger", "a") as ledger:
        ledger.write(" ".join(map(str, words)) + "\n")


def make_key(session):
    label = f"{mode}-{os.urandom(6).hex()}"
    key = session.generateKey([(PyKCS11.CKA_TOKEN, True), (PyKCS11.CKA_LABEL, label), (PyKCS11.CKA_VALUE_LEN, 32),
                               (PyKCS11.CKA_ENCRYPT, True)])
    record("made", label, time.monotonic())
    return label, key


def run():
    session, keys = None, []
    while True:
        try:
            session = session or log_in()
            keys.append(make_key(session))
            for label, key in [keys[-1], random.choice(keys)]:
                record("used", label, ciphertext(session, key))
        except PyKCS11.PyKCS11Error as error:
            print(time.strftime("%T"), error, file=sys.stderr)
            # A recovery may end the login. Any other error must pass without the program's help.
            if error.value in (PyKCS11.CKR_USER_NOT_LOGGED_IN, PyKCS11.CKR_SESSION_HANDLE_INVALID):
                session = None
        time.sleep(0.4)


def probe(deadline):
    while True:
        try:
            session = log_in()
            make_key(session)
            keys = session.findObjects([(PyKCS11.CKA_CLASS, PyKCS11.CKO_SECRET_KEY)])
            labels = [session.getAttributeValue(key, [PyKCS11.CKA_LABEL])[0] for key in keys]
            return {label: ciphertext(session, key) for label, key in zip(labels, keys) if label.startswith(("run-", "probe-"))}
        except PyKCS11.PyKCS11Error as error:
            print(time.strftime("%T"), error, file=sys.stderr)
            if time.monotonic() > deadline:
                return None
            time.sleep(0.5)


if mode == "run":
    run()
else:
    print(json.dumps(probe(time.monotonic() + float(sys.argv[3]))))
