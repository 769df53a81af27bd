package strongroom.jce;

/** The PKCS#11 constants that the provider uses. */
final class Ck {
    static final long CKA_CLASS = 0x000;
    static final long CKA_TOKEN = 0x001;
    static final long CKA_PRIVATE = 0x002;
    static final long CKA_STRONGROOM_VERSION = 0xd3520002L;
    static final long CKA_LABEL = 0x003;
    static final long CKA_UNIQUE_ID = 0x004;
    static final long CKA_VALUE = 0x011;
    static final long CKA_CHECK_VALUE = 0x090;
    static final long CKA_KEY_TYPE = 0x100;
    static final long CKA_ENCRYPT = 0x104;
    static final long CKA_DECRYPT = 0x105;
    static final long CKA_WRAP = 0x106;
    static final long CKA_UNWRAP = 0x107;
    static final long CKA_SIGN = 0x108;
    static final long CKA_VERIFY = 0x10a;
    static final long CKA_DERIVE = 0x10c;
    static final long CKA_MODULUS = 0x120;
    static final long CKA_PUBLIC_KEY_INFO = 0x129;
    static final long CKA_VALUE_LEN = 0x161;
    static final long CKA_EXTRACTABLE = 0x162;
    static final long CKA_EC_PARAMS = 0x180;
    static final long CKA_EC_POINT = 0x181;
    static final long CKA_WRAP_WITH_TRUSTED = 0x210;
    static final long CKA_PARAMETER_SET = 0x61d;
    static final long CKA_ENCAPSULATE = 0x633;
    static final long CKA_DECAPSULATE = 0x634;
    static final long CKA_SEED = 0x637;
    static final long CKA_STRONGROOM_XPUB = 0xd3520004L;

    static final long CKK_RSA = 0x00;
    static final long CKK_EC = 0x03;
    static final long CKK_GENERIC_SECRET = 0x10;
    static final long CKK_DES3 = 0x15;
    static final long CKK_AES = 0x1f;
    static final long CKK_EC_EDWARDS = 0x40;
    static final long CKK_ML_KEM = 0x49;
    static final long CKK_ML_DSA = 0x4a;
    static final long CKK_BIP32 = 0x80000014L;

    static final long CKD_NULL = 1;

    private static final long CKM_VENDOR_DEFINED = 0x80000000L;
    static final long CKM_RSA_PKCS_KEY_PAIR_GEN = 0x0000;
    static final long CKM_RSA_PKCS = 0x0001;
    static final long CKM_RSA_X_509 = 0x0003;
    static final long CKM_RSA_PKCS_OAEP = 0x0009;
    static final long CKM_ML_KEM_KEY_PAIR_GEN = 0x000f;
    static final long CKM_ML_KEM = 0x0017;
    static final long CKM_ML_DSA_KEY_PAIR_GEN = 0x001c;
    static final long CKM_ML_DSA = 0x001d;
    static final long CKM_CLOUDHSM_EXT_MU_ML_DSA = CKM_VENDOR_DEFINED | 0x1e;
    static final long CKM_DES3_KEY_GEN = 0x0131;
    static final long CKM_DES3_ECB = 0x0132;
    static final long CKM_DES3_CBC = 0x0133;
    static final long CKM_GENERIC_SECRET_KEY_GEN = 0x0350;
    static final long CKM_SP800_108_COUNTER_KDF = 0x03ac;
    static final long CKM_EC_KEY_PAIR_GEN = 0x1040;
    static final long CKM_ECDSA = 0x1041;
    static final long CKM_ECDH1_DERIVE = 0x1050;
    static final long CKM_RSA_AES_KEY_WRAP = 0x1054;
    static final long CKM_EC_EDWARDS_KEY_PAIR_GEN = 0x1055;
    static final long CKM_EDDSA = 0x1057;
    static final long CKM_AES_KEY_GEN = 0x1080;
    static final long CKM_AES_ECB = 0x1081;
    static final long CKM_AES_CBC = 0x1082;
    static final long CKM_AES_CBC_PAD = 0x1085;
    static final long CKM_AES_CTR = 0x1086;
    static final long CKM_AES_GCM = 0x1087;
    static final long CKM_CLOUDHSM_AES_GCM = CKM_VENDOR_DEFINED | 0x1087;
    static final long CKM_AES_CMAC = 0x108a;
    static final long CKM_CLOUDHSM_AES_KEY_WRAP_NO_PAD = CKM_VENDOR_DEFINED | 0x2109;
    static final long CKM_CLOUDHSM_AES_KEY_WRAP_PKCS5_PAD = CKM_VENDOR_DEFINED | 0x210a;
    static final long CKM_CLOUDHSM_AES_KEY_WRAP_ZERO_PAD = CKM_VENDOR_DEFINED | 0x216f;
    static final long CKM_BIP32_MASTER_DERIVE = CKM_VENDOR_DEFINED | 0xe00;
    static final long CKM_BIP32_CHILD_DERIVE = CKM_VENDOR_DEFINED | 0xe01;
    static final long CKM_STRONGROOM_SCHNORR = CKM_VENDOR_DEFINED | 0x53520001;

    static final long CKR_ATTRIBUTE_VALUE_INVALID = 0x13;
    static final long CKR_DATA_LEN_RANGE = 0x21;
    static final long CKR_DEVICE_MEMORY = 0x31;
    static final long CKR_ENCRYPTED_DATA_INVALID = 0x40;
    static final long CKR_ENCRYPTED_DATA_LEN_RANGE = 0x41;
    static final long CKR_KEY_HANDLE_INVALID = 0x60;
    static final long CKR_OBJECT_HANDLE_INVALID = 0x82;
    static final long CKR_PIN_INCORRECT = 0xa0;
    static final long CKR_PIN_LOCKED = 0xa4;
    static final long CKR_SIGNATURE_INVALID = 0xc0;
    static final long CKR_SIGNATURE_LEN_RANGE = 0xc1;
    static final long CKR_USER_ALREADY_LOGGED_IN = 0x100;
    static final long CKR_USER_NOT_LOGGED_IN = 0x101;
    static final long CKR_USER_ANOTHER_ALREADY_LOGGED_IN = 0x104;
    static final long CKR_WRAPPED_KEY_INVALID = 0x110;
    static final long CKR_WRAPPING_KEY_HANDLE_INVALID = 0x113;

    private Ck() {}

    static boolean isInvalidHandle(long status) {
        return status == CKR_OBJECT_HANDLE_INVALID || status == CKR_KEY_HANDLE_INVALID
                || status == CKR_WRAPPING_KEY_HANDLE_INVALID;
    }
}
