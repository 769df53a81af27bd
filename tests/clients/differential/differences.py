"""The differences that the test allows, each under the name of its row in docs/manual/develop/softhsm2.md."""

from dataclasses import dataclass

from templates import CRT, EDWARDS_CURVES, P256

CHANGERS = ("C_SetAttributeValue", "C_CopyObject")
GENERATORS = ("C_GenerateKey", "C_GenerateKeyPair")
NO_SUCH_ATTRIBUTE = "ATTRIBUTE_TYPE_INVALID"


@dataclass
class Difference:
    function: str
    # "code", "output", "found", or an attribute's name.
    subject: str
    theirs: object
    ours: object
    # What the call and its objects were like.
    tags: frozenset
    fault_count: int

    def __str__(self):
        theirs, ours = (value[:12].hex() if isinstance(value, bytes) else value for value in (self.theirs, self.ours))
        return f"{self.function} | {self.subject} | SoftHSM2: {theirs} | here: {ours} | {', '.join(sorted(self.tags))}"

    def codes(self, theirs, ours):
        """Whether the codes are among these, which are separated by spaces."""
        return self.subject == "code" and self.theirs in theirs.split() and self.ours in ours.split()

    def both_fail(self):
        return self.subject == "code" and "OK" not in (self.theirs, self.ours)

    def has(self, *tags):
        """Whether it has all of these tags."""
        return self.tags.issuperset(tags)

    def has_any(self, *tags):
        return not self.tags.isdisjoint(tags)


# SoftHSM2 refuses to change these, or even to name them with their present value.
FIXED_IN_SOFTHSM2 = ("COPYABLE", "WRAP_TEMPLATE", "UNWRAP_TEMPLATE", "APPLICATION", "OBJECT_ID", "WRAP_WITH_TRUSTED")
DES = ("des", "des2", "des3")
CURVES = ["secp224r1", "prime256v1", "secp384r1", "secp521r1", "secp256k1", "explicit"]
CURVES += [f"brainpoolP{bits}{form}1" for bits in (160, 192, 224, 256, 320, 384, 512) for form in "rt"]
CURVES += ["secp192k1", *(f"prime{bits}v{version}" for bits in (192, 239) for version in (1, 2, 3))]
RSA_SECRETS = ("PRIVATE_EXPONENT", *CRT)

ROWS = {
    # Missing here
    "curves": [
        lambda d: d.function == "C_GenerateKeyPair" and d.ours == "CURVE_NOT_SUPPORTED" and d.has("ec") and not d.has_any(*CURVES),
        lambda d: d.subject == "sizes" and (d.theirs, d.ours) == ((112, 521), (160, 521)),
    ],
    "RSA sizes": [lambda d: d.codes("OK", "KEY_SIZE_RANGE") and d.has("1000 bits")],
    "DES key wrap": [lambda d: d.subject == "WRAP" and d.has_any("DES_ECB", "DES_CBC", "DES_CBC_PAD", "DES3_CBC")],
    # Return codes
    "several faults": [lambda d: d.both_fail() and d.fault_count > 1],
    "wrong lengths": [
        lambda d: d.codes("GENERAL_ERROR", "MECHANISM_PARAM_INVALID") and d.has("SHA512_RSA_PKCS_PSS", "by 512 bits"),
        lambda d: d.codes("GENERAL_ERROR", "DATA_LEN_RANGE ENCRYPTED_DATA_LEN_RANGE") and d.has_any("by rsa", "AES_GCM"),
        lambda d: d.function == "C_DeriveKey" and d.both_fail() and d.has_any("key size", "no length"),
    ],
    "wrong parameters": [
        lambda d: d.codes("ARGUMENTS_BAD MECHANISM_INVALID GENERAL_ERROR", "MECHANISM_PARAM_INVALID") and d.has("odd parameter"),
    ],
    "broken templates": [
        lambda d: d.codes("ATTRIBUTE_VALUE_INVALID", "TEMPLATE_INCONSISTENT") and d.has_any("in CLASS", "in KEY_TYPE", "in CERTIFICATE_TYPE"),
        lambda d: (
            d.codes("TEMPLATE_INCOMPLETE GENERAL_ERROR", "ATTRIBUTE_VALUE_INVALID CURVE_NOT_SUPPORTED KEY_SIZE_RANGE")
            and d.has("broken template")
            and not d.has("missing value")
        ),
    ],
    "too little data": [
        lambda d: d.function == "C_DecryptFinal" and d.codes("OK BUFFER_TOO_SMALL", "ENCRYPTED_DATA_LEN_RANGE") and not d.has("complete"),
    ],
    "wrong curve": [
        lambda d: d.codes("GENERAL_ERROR", "KEY_TYPE_INCONSISTENT") and d.has("EDDSA") and d.has_any("by x25519", "by x448"),
        lambda d: d.codes("GENERAL_ERROR", "KEY_TYPE_INCONSISTENT") and d.has("ECDH1_DERIVE") and d.has_any("by ed25519", "by ed448"),
    ],
    # Refused here
    "malformed values": [
        lambda d: d.codes("OK", "ATTRIBUTE_VALUE_INVALID SESSION_READ_ONLY") and d.has("long boolean"),
        lambda d: (
            d.function in GENERATORS
            and d.codes("OK", "ATTRIBUTE_VALUE_INVALID CURVE_NOT_SUPPORTED")
            and d.has_any("in CLASS", "in KEY_TYPE", "in EC_PARAMS", "in PUBLIC_EXPONENT")
            and d.has_any("empty value", "one value", "cut value", "oversized value")
        ),
        lambda d: d.codes("ATTRIBUTE_READ_ONLY", "ATTRIBUTE_VALUE_INVALID") and d.has("KEY_GEN_MECHANISM"),
    ],
    "malformed parameters": [
        lambda d: d.codes("OK", "MECHANISM_PARAM_INVALID") and d.has("AES_GCM", "set to 0") and d.has_any("field 1", "field 5"),
        lambda d: d.codes("OK", "MECHANISM_PARAM_INVALID") and d.has("RSA_PKCS_PSS", "field 2"),
        lambda d: d.codes("OK", "MECHANISM_PARAM_INVALID") and d.has("EDDSA", "needless parameter"),
    ],
    "computed attributes": [
        lambda d: (
            d.function in CHANGERS and d.codes("OK", "ATTRIBUTE_READ_ONLY") and d.has_any("CHECK_VALUE", "PUBLIC_KEY_INFO")
        ),
        lambda d: d.codes("ATTRIBUTE_VALUE_INVALID", "ATTRIBUTE_READ_ONLY") and d.has("CHECK_VALUE", "derived"),
    ],
    "empty input": [
        lambda d: d.codes("GENERAL_ERROR", "DATA_INVALID") and d.has("0 bytes", "RSA_X_509"),
        lambda d: d.codes("OK", "DATA_LEN_RANGE DATA_INVALID") and d.has("0 bytes") and d.has_any("ECDSA", "RSA_X_509"),
        lambda d: d.codes("OK", "GENERAL_ERROR") and d.has("empty message", "RSA_X_509"),
    ],
    "allowed mechanisms": [
        lambda d: d.function == "C_Encrypt" and d.ours == "MECHANISM_INVALID" and d.has("by rsa", "mechanism not allowed"),
    ],
    "search by a secret": [lambda d: d.subject == "found" and d.theirs and d.has("unreadable")],
    "inherited protection": [
        lambda d: (
            d.has_any("by guarded", "by trusted")
            and d.function in ("C_DeriveKey", "C_UnwrapKey")
            and (
                d.subject in ("SENSITIVE", "ALWAYS_SENSITIVE", "WRAP_WITH_TRUSTED")
                or d.ours in ("ATTRIBUTE_SENSITIVE", "TEMPLATE_INCONSISTENT")
            )
        ),
    ],
    "trusted keys": [
        lambda d: d.has("by trusted", "by SECRET_KEY") and d.ours == "KEY_FUNCTION_NOT_PERMITTED",
        lambda d: (
            d.has("trusted")
            and d.function in (*CHANGERS, "C_WrapKey")
            and d.ours in ("ACTION_PROHIBITED", "ATTRIBUTE_READ_ONLY", "KEY_NOT_WRAPPABLE")
        ),
    ],
    # Accepted here
    "lenient templates": [
        lambda d: d.theirs == "TEMPLATE_INCONSISTENT" and d.ours == "OK" and d.has("unwrap template"),
        lambda d: d.codes(NO_SUCH_ATTRIBUTE, "OK") and d.has_any("foreign attribute", "history", "TRUSTED"),
        lambda d: d.codes(f"ATTRIBUTE_READ_ONLY {NO_SUCH_ATTRIBUTE}", "OK") and d.has("with VALUE_LEN"),
        lambda d: (
            d.function in ("C_UnwrapKey", "C_DeriveKey") and d.theirs == "ATTRIBUTE_READ_ONLY" and d.has("not MODIFIABLE")
        ),
        lambda d: (
            d.function == "C_DeriveKey" and d.ours == "OK" and d.has_any("no length", "without CLASS", "without KEY_TYPE", "argument 4")
        ),
    ],
    "check value of a placeholder": [
        lambda d: d.function == "C_CreateObject" and d.codes("ATTRIBUTE_VALUE_INVALID", "OK") and d.has("odd length", "with CHECK_VALUE"),
    ],
    "lenient changes": [
        lambda d: (
            d.function in CHANGERS
            and d.codes("ATTRIBUTE_READ_ONLY", "OK")
            and d.has_any("unchanged", "not MODIFIABLE", "CERTIFICATE", "TRUSTED", *FIXED_IN_SOFTHSM2)
        ),
    ],
    "short DSA keys": [lambda d: d.codes("GENERAL_ERROR", "OK") and d.has("dsa") and d.has_any("512 bits of side 0", "512 bits of side 1")],
    "short HMAC keys": [
        lambda d: d.theirs == "KEY_SIZE_RANGE" and d.function in ("C_Sign", "C_Verify") and d.has("by generic")
    ],
    "more ways to wrap": [
        lambda d: d.theirs == "MECHANISM_INVALID" and d.function == "C_WrapKey" and d.has("AES_CBC_PAD"),
        lambda d: d.theirs == "MECHANISM_INVALID" and d.function == "C_UnwrapKey" and d.has("AES_CBC"),
        lambda d: d.function == "C_WrapKey" and d.codes("GENERAL_ERROR", "OK") and d.has("AES_CBC"),
        lambda d: (
            d.function == "C_WrapKey"
            and d.codes("KEY_NOT_WRAPPABLE", "OK KEY_SIZE_RANGE")
            and d.has_any(*EDWARDS_CURVES, "RSA wraps a private key", "no CRT", "empty CRT")
        ),
        lambda d: d.function == "C_WrapKey" and d.codes("KEY_SIZE_RANGE", "OK") and d.has("generic", "AES_KEY_WRAP_PAD"),
    ],
    "OAEP": [lambda d: d.codes("ARGUMENTS_BAD", "OK") and d.has("RSA_PKCS_OAEP", "odd parameter")],
    "more parameters": [
        lambda d: d.codes("ARGUMENTS_BAD", "OK") and d.has("field 1") and d.has_any("RSA_PKCS_PSS", "SHA256_RSA_PKCS_PSS"),
        lambda d: d.codes("MECHANISM_PARAM_INVALID", "OK") and d.has("ECDH1_DERIVE", "field 0"),
        lambda d: d.function == "C_WrapKey" and d.codes("ARGUMENTS_BAD", "OK") and d.has("needless parameter"),
    ],
    "more functions": [
        lambda d: d.function == "C_GetOperationState" and d.codes("FUNCTION_NOT_SUPPORTED", "OK STATE_UNSAVEABLE"),
        lambda d: (
            d.function.endswith(("Update", "Final"))
            and d.theirs in ("FUNCTION_NOT_SUPPORTED", "OPERATION_NOT_INITIALIZED")
            and d.has("begun")
            and d.has_any("RSA_PKCS", "RSA_X_509", "RSA_PKCS_OAEP", "RSA_PKCS_PSS", "ECDSA", "EDDSA")
        ),
    ],
    "last part in one call": [
        lambda d: (
            d.function in ("C_Encrypt", "C_Decrypt")
            and d.has("in parts")
            and (
                d.codes("DATA_LEN_RANGE ENCRYPTED_DATA_LEN_RANGE", "OK BUFFER_TOO_SMALL")
                or d.codes("OK", "BUFFER_TOO_SMALL")
                or d.subject == "length" and d.theirs < d.ours
                or d.subject == "output" and d.ours.startswith(d.theirs)
            )
        ),
    ],
    "operations at once": [lambda d: d.function == "C_FindObjectsInit" and d.codes("OPERATION_ACTIVE", "OK") and d.has("begun")],
    "RSA padding": [
        lambda d: d.function == "C_Decrypt" and d.has("altered", "RSA_PKCS") and d.codes("GENERAL_ERROR", "OK"),
    ],
    # Values
    "more attributes": [
        lambda d: d.subject == "PUBLIC_KEY_INFO" and not d.theirs,
        lambda d: d.subject == "CHECK_VALUE" and d.theirs == NO_SUCH_ATTRIBUTE and d.has_any("PUBLIC_KEY", "PRIVATE_KEY"),
        lambda d: d.subject == "EC_POINT" and d.theirs == NO_SUCH_ATTRIBUTE and d.has("PRIVATE_KEY"),
        lambda d: d.subject == "VALUE_LEN" and d.theirs == NO_SUCH_ATTRIBUTE and d.has_any(*DES),
        lambda d: d.subject == "PUBLIC_EXPONENT" and d.theirs == b"" and d.has("PRIVATE_KEY"),
        lambda d: d.subject in CRT and d.theirs == b"" and d.has_any("no CRT", "empty CRT", f"in {d.subject}"),
    ],
    "output lengths": [
        lambda d: d.subject == "length" and d.function.endswith("Update") and d.ours in (5, 16, 32) and d.theirs < d.ours,
        lambda d: d.subject == "length" and d.function.startswith("C_Decrypt") and d.has_any("AES_GCM", "AES_CBC_PAD", "DES3_CBC_PAD"),
        lambda d: (
            d.function.startswith("C_Decrypt")
            and d.codes("BUFFER_TOO_SMALL", "OK GENERAL_ERROR")
            and d.has_any("AES_GCM", "AES_CBC_PAD", "DES3_CBC_PAD")
        ),
    ],
    "dates of private objects": [lambda d: d.subject.endswith("_DATE") and d.theirs == "GENERAL_ERROR"],
    "unwrapped and derived keys": [
        lambda d: d.subject in ("VALUE_LEN", "VALUE_BITS") and d.theirs == bytes(8) and d.has_any("unwrapped", "derived"),
        lambda d: d.subject == "CHECK_VALUE" and d.has("SECRET_KEY") and d.has_any("unwrapped", "derived"),
        lambda d: d.subject == "VALUE" and d.has("derived") and d.has_any(*DES) and without_parity(d.theirs) == without_parity(d.ours),
    ],
    "zeros in front": [
        lambda d: d.subject == "VALUE" and d.has("ec") and isinstance(d.ours, bytes) and d.theirs == d.ours.lstrip(b"\x00"),
        lambda d: d.subject in RSA_SECRETS and d.has("zero in front") and d.theirs == b"\x00" + d.ours,
        lambda d: (
            d.subject == "found"
            and d.ours
            and d.has_any("MODULUS", "PUBLIC_EXPONENT")
            and d.has_any("zero in front", "like zero in front")
        ),
        lambda d: (
            d.codes("GENERAL_ERROR", "OK SIGNATURE_INVALID")
            and d.has("by zero in front")
            and d.has_any("RSA_PKCS_PSS", "SHA256_RSA_PKCS_PSS", "RSA_X_509")
        ),
    ],
    "curve of a private key": [
        lambda d: d.subject == "EC_PARAMS" and d.has("PRIVATE_KEY", "explicit") and d.ours == P256,
        lambda d: (
            d.subject == "EC_PARAMS"
            and d.has("PRIVATE_KEY")
            and (d.ours, d.theirs) in EDWARDS_CURVES.values()
        ),
    ],
    "wrapped bytes": [
        lambda d: d.function == "C_WrapKey" and d.subject == "output" and d.has_any("ec", "no CRT", "empty CRT"),
        lambda d: (
            d.function == "C_WrapKey" and d.subject == "output" and d.has("AES_KEY_WRAP_PAD") and d.has_any("generic", "rsa")
        ),
        lambda d: d.function == "C_UnwrapKey" and d.subject == "VALUE" and d.has("AES_KEY_WRAP_PAD", "generic"),
    ],
}


def without_parity(key):
    return [byte >> 1 for byte in key] if isinstance(key, bytes) else key


def row_of(difference):
    return next((row for row, rules in ROWS.items() if any(rule(difference) for rule in rules)), None)
