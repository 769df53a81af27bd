/*
 * The manual's C code on wallets, and the errors of Luna's interface.
 *
 * Copyright the Strongroom authors. SPDX-License-Identifier: Apache-2.0
 */

#include "p11.h"
#include "strongroom_pkcs11.h"

/* The manual's code. */
#include "manual.h"

int main(void)
{
    CK_FUNCTION_LIST_PTR p11 = module_load(variable("STRONGROOM_PKCS11")).functions;
    MUST(initialize(p11));
    CK_SESSION_HANDLE session = open_session(p11);
    login(p11, session);

    CK_BBOOL yes = CK_TRUE;
    CK_ULONG length = 65;
    CK_ATTRIBUTE usage[] = { { CKA_DERIVE, &yes, 1 }, { CKA_VERIFY, &yes, 1 } };
    CK_ATTRIBUTE of_seed[] = { usage[0], { CKA_VALUE_LEN, &length, sizeof length } };
    CK_MECHANISM generate = { CKM_GENERIC_SECRET_KEY_GEN, NULL, 0 };
    CK_BIP32_MASTER_DERIVE_PARAMS master = { usage, 1, usage, 1, 0, 0 };
    CK_MECHANISM derive = { CKM_BIP32_MASTER_DERIVE, &master, sizeof master };
    CK_OBJECT_HANDLE seed;
    MUST(p11->C_GenerateKey(session, &generate, of_seed, 2, &seed));
    EXPECT(p11->C_DeriveKey(session, &derive, seed, NULL, 0, NULL), CKR_BIP32_MASTER_SEED_LEN_INVALID);
    length = 32;
    MUST(p11->C_GenerateKey(session, &generate, of_seed, 2, &seed));
    MUST(p11->C_DeriveKey(session, &derive, seed, NULL, 0, NULL));

    CK_BYTE sighash[32] = { 1 }, signature[64];
    MUST(sign_taproot(p11, session, master.hPrivateKey, 7, sighash, signature));

    CK_ULONG path[256] = { CKF_BIP32_HARDENED | 86, CKF_BIP32_HARDENED, CKF_BIP32_HARDENED, 0, 7 };
    CK_BIP32_CHILD_DERIVE_PARAMS child = { usage, 2, NULL, 0, path, 5, 0, 0, 0 };
    derive = (CK_MECHANISM){ CKM_BIP32_CHILD_DERIVE, &child, sizeof child };
    MUST(p11->C_DeriveKey(session, &derive, master.hPrivateKey, NULL, 0, NULL));
    CK_STRONGROOM_TAPROOT_PARAMS tweak = { NULL, 0 };
    CK_MECHANISM schnorr = { CKM_STRONGROOM_SCHNORR, &tweak, sizeof tweak };
    MUST(p11->C_VerifyInit(session, &schnorr, child.hPublicKey));
    MUST(p11->C_Verify(session, sighash, 32, signature, 64));
    tweak = (CK_STRONGROOM_TAPROOT_PARAMS){ sighash, 31 };
    EXPECT(p11->C_VerifyInit(session, &schnorr, child.hPublicKey), CKR_MECHANISM_PARAM_INVALID);

    path[0] = 0;
    EXPECT(p11->C_DeriveKey(session, &derive, master.hPublicKey, NULL, 0, NULL), CKR_BIP32_INVALID_HARDENED_DERIVATION);
    CHECK(child.ulPathErrorIndex == 1);
    path[3] = 1UL << 32;
    EXPECT(p11->C_DeriveKey(session, &derive, master.hPrivateKey, NULL, 0, NULL), CKR_BIP32_CHILD_INDEX_INVALID);
    CHECK(child.ulPathErrorIndex == 3);
    path[3] = 0;
    child.ulPathLen = 256;
    EXPECT(p11->C_DeriveKey(session, &derive, master.hPrivateKey, NULL, 0, NULL), CKR_BIP32_INVALID_KEY_PATH_LEN);
    child.ulPathLen = 0;
    EXPECT(p11->C_DeriveKey(session, &derive, master.hPrivateKey, NULL, 0, NULL), CKR_BIP32_INVALID_KEY_PATH_LEN);
    child.ulPathLen = 255;
    MUST(p11->C_DeriveKey(session, &derive, master.hPrivateKey, NULL, 0, NULL));
    MUST(p11->C_Finalize(NULL));
    return 0;
}
