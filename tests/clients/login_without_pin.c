/*
 * C_Login and C_LoginUser with a configured token or key: any PIN works, and the rules on login states still hold.
 *
 * Copyright the Strongroom authors. SPDX-License-Identifier: Apache-2.0
 */

#include "p11.h"

int main(void)
{
    static CK_UTF8CHAR long_pin[8192];
    Module module = module_load(variable("STRONGROOM_PKCS11"));
    CK_FUNCTION_LIST_PTR p11 = module.functions;
    /* The header is that of PKCS#11 2.40. */
    CK_RV (*login_user)(CK_SESSION_HANDLE, CK_USER_TYPE, void *, CK_ULONG, void *, CK_ULONG);
    *(void **)&login_user = dlsym(module.library, "C_LoginUser");
    CHECK(login_user != NULL);
    MUST(initialize(p11));
    CK_SESSION_HANDLE session = open_session(p11);

    EXPECT(p11->C_Login(session, CKU_SO, long_pin, 8), CKR_USER_TYPE_INVALID);
    EXPECT(p11->C_Login(session, CKU_CONTEXT_SPECIFIC, NULL, 0), CKR_USER_NOT_LOGGED_IN);
    MUST(p11->C_Login(session, CKU_USER, NULL, 0));
    EXPECT(p11->C_Login(session, CKU_USER, NULL, 0), CKR_USER_ALREADY_LOGGED_IN);
    EXPECT(p11->C_Login(session, CKU_CONTEXT_SPECIFIC, NULL, 0), CKR_OPERATION_NOT_INITIALIZED);
    MUST(p11->C_Logout(session));
    MUST(p11->C_Login(session, CKU_USER, long_pin, sizeof long_pin));
    MUST(p11->C_Logout(session));
    MUST(login_user(session, CKU_USER, NULL, 0, "somebody", 8));

    CK_MECHANISM ecdsa = { CKM_ECDSA, NULL, 0 };
    CK_BYTE digest[32] = { 1 }, signature[64];
    CK_ULONG length = sizeof signature;
    MUST(p11->C_SignInit(session, &ecdsa, find(p11, session, CKO_PRIVATE_KEY, "signer")));
    MUST(p11->C_Sign(session, digest, sizeof digest, signature, &length));
    MUST(p11->C_Finalize(NULL));
    return 0;
}
