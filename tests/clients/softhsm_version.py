"""For pytest: PyKCS11's tests infer SoftHSM's features from the module's version."""

import PyKCS11

get_info = PyKCS11.PyKCS11Lib.getInfo


def as_softhsm(library):
    """C_GetInfo's answer, with the version of a SoftHSM that can do all."""
    info = get_info(library)
    info.libraryVersion = (2, 7)
    return info


PyKCS11.PyKCS11Lib.getInfo = as_softhsm
