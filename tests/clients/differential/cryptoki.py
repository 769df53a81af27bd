"""A PKCS#11 module by its C interface. Each call returns its code's name and its output, and raises nothing.

PyKCS11 lends only its numbers: its own calls would refuse or mend the odd templates that the test is about.
"""

import ctypes
import struct
from collections import deque
from ctypes import byref, c_ulong, c_void_p, create_string_buffer

from PyKCS11 import LowLevel

NUMBERS = {name: getattr(LowLevel, name) for name in dir(LowLevel) if name.startswith("CK")}
NUMBERS |= {
    "CKA_PUBLIC_KEY_INFO": 0x129,
    "CKA_NAME_HASH_ALGORITHM": 0x8C,
    "CKA_UNKNOWN": 0x7123,
    "CKA_DIGEST_INPUT": 0xD3520006,
    "CKK_MD5_HMAC": 0x27,
    "CKK_SHA_1_HMAC": 0x28,
    "CKK_SHA256_HMAC": 0x2B,
    "CKK_SHA384_HMAC": 0x2C,
    "CKK_SHA512_HMAC": 0x2D,
    "CKK_SHA224_HMAC": 0x2E,
    "CKM_DES3_CMAC": 0x138,
    "CKM_AES_KEY_WRAP": 0x2109,
    "CKM_AES_KEY_WRAP_PAD": 0x210A,
    "CKM_UNKNOWN": 0x7123,
    "CKR_ACTION_PROHIBITED": 0x1B,
    "CKR_CURVE_NOT_SUPPORTED": 0x140,
}
CODES = {number: name[4:] for name, number in NUMBERS.items() if name.startswith("CKR_")}
OUTPUT_BYTES = 8192


class Attribute(ctypes.Structure):
    _fields_ = [("kind", c_ulong), ("value", c_void_p), ("length", c_ulong)]


def ulong(number):
    return struct.pack("L", number)


def encoded(value):
    """An attribute's value as bytes; a string is the name of a constant."""
    if isinstance(value, bool):
        return bytes([value])
    if isinstance(value, str):
        return ulong(NUMBERS[value])
    return ulong(value) if isinstance(value, int) else value


class Module:
    """One slot of a loaded module. Templates are lists of (name without CKA_, value), mechanisms (name, parameter)."""

    def __init__(self, path):
        self.library = ctypes.CDLL(path)
        self.buffers = deque(maxlen=500)
        assert self.call("C_Initialize", None) == "OK", path
        slots, count = (c_ulong * 16)(), c_ulong()
        assert self.call("C_GetSlotList", 1, None, byref(count)) == "OK"
        assert self.call("C_GetSlotList", 1, slots, byref(count)) == "OK"
        self.slot = slots[0]

    def call(self, name, *arguments):
        function = getattr(self.library, name)
        function.restype = c_ulong
        code = function(*(c_ulong(a) if isinstance(a, int) else a for a in arguments))
        return CODES.get(code, hex(code))

    def address(self, data):
        """A copy that lives through the next calls."""
        self.buffers.append(create_string_buffer(data, max(len(data), 1)))
        return ctypes.addressof(self.buffers[-1])

    def template(self, template):
        array = (Attribute * max(len(template), 1))()
        for entry, (name, value) in zip(array, template):
            data = bytes(self.template(value)[0]) if isinstance(value, list) else encoded(value)
            entry.kind, entry.value, entry.length = NUMBERS["CKA_" + name], self.address(data), len(data)
        return array, len(template)

    def mechanism(self, mechanism):
        """A parameter is bytes, or a tuple of a structure's fields, of which bytes become pointers."""
        name, parameter = mechanism
        if isinstance(parameter, tuple):
            field = lambda value: ulong(self.address(value) if value else 0) if isinstance(value, bytes) else encoded(value)
            parameter = b"".join(map(field, parameter))
        return byref(Attribute(NUMBERS["CKM_" + name], self.address(parameter) if parameter else None, len(parameter)))

    def handle(self, name, *arguments):
        """A call whose last argument receives a handle."""
        handle = c_ulong()
        code = self.call(name, *arguments, byref(handle))
        assert code != "OK" or float(handle.value) == handle.value < 2**53, "a binding may keep the handle in a double"
        return code, handle.value

    def output(self, name, *arguments, room=OUTPUT_BYTES):
        """A call whose last arguments receive bytes."""
        buffer, length = create_string_buffer(OUTPUT_BYTES), c_ulong(room)
        code = self.call(name, *arguments, buffer, byref(length))
        return code, buffer.raw[: length.value] if code == "OK" else None

    def generate_pair(self, session, mechanism, public, private):
        handles = c_ulong(), c_ulong()
        arguments = self.mechanism(mechanism), *self.template(public), *self.template(private)
        return self.call("C_GenerateKeyPair", session, *arguments, *map(byref, handles)), [h.value for h in handles]

    def attributes(self, session, handle, rooms):
        """`rooms` has (name, the buffer's size or None). A value is bytes, its length alone, or None if unavailable."""
        array, count = self.template([(name, bytes(room or 0)) for name, room in rooms])
        for entry, (_, room) in zip(array, rooms):
            entry.value = None if room is None else entry.value
        code = self.call("C_GetAttributeValue", session, handle, array, count)
        if code not in ("OK", "ATTRIBUTE_SENSITIVE", "ATTRIBUTE_TYPE_INVALID", "BUFFER_TOO_SMALL"):
            return code, [None] * count
        read = lambda entry: ctypes.string_at(entry.value, entry.length) if entry.value else entry.length
        return code, [None if entry.length == c_ulong(-1).value else read(entry) for entry in array]

    def attribute(self, session, handle, name):
        """The value, or the code's name. Of a nested template, only the length."""
        code, (value,) = self.attributes(session, handle, [(name, None if name.endswith("TEMPLATE") else 2048)])
        return value if code == "OK" else code

    def find(self, session, template):
        code = self.call("C_FindObjectsInit", session, *self.template(template))
        if code != "OK":
            return code, []
        handles, count = (c_ulong * 4096)(), c_ulong()
        code = self.call("C_FindObjects", session, handles, len(handles), byref(count))
        assert self.call("C_FindObjectsFinal", session) == "OK"
        return code, handles[: count.value]

    def transform(self, function, session, parts):
        """C_Encrypt, C_Decrypt, C_Sign or C_Digest after its Init call: at once, or in several parts."""
        if len(parts) == 1:
            return self.output(f"C_{function}", session, parts[0], len(parts[0]))
        result = b""
        for part in parts:
            if function in ("Sign", "Digest"):
                code, output = self.call(f"C_{function}Update", session, part, len(part)), b""
            else:
                code, output = self.output(f"C_{function}Update", session, part, len(part))
            if code != "OK":
                return code, None
            result += output
        code, output = self.output(f"C_{function}Final", session)
        return code, result + output if code == "OK" else None

    def token_flags(self):
        info = create_string_buffer(256)
        return self.call("C_GetTokenInfo", self.slot, info), struct.unpack_from("L", info, 96)[0]

    def session_state(self, session):
        info = (c_ulong * 4)()
        return self.call("C_GetSessionInfo", session, info), (info[1], info[2])
