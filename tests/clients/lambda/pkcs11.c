/* A function on the PKCS#11 module: it logs in once, and answers each byte of its input with that byte's signature. */

#include "../p11.h"

int main(void)
{
    CK_FUNCTION_LIST_PTR p11 = module_load("/opt/lib/libstrongroom_pkcs11.so").functions;
    MUST(initialize(p11));
    CK_SESSION_HANDLE session = open_session(p11);
    login(p11, session);
    CK_OBJECT_HANDLE key = find(p11, session, CKO_PRIVATE_KEY, "signer");
    for (CK_BYTE event, signature[256]; read(STDIN_FILENO, &event, 1) == 1;) {
        CK_MECHANISM mechanism = { CKM_SHA256_RSA_PKCS, NULL, 0 };
        CK_ULONG length = sizeof signature;
        MUST(p11->C_SignInit(session, &mechanism, key));
        MUST(p11->C_Sign(session, &event, 1, signature, &length));
        CHECK(write(STDOUT_FILENO, signature, length) > 0);
    }
}
