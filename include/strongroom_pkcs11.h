/*
 * Strongroom's own functions in libstrongroom_pkcs11.so: many signatures from one thread.
 *
 * Find them with dlsym(). They take the sessions, mechanisms and keys of C_SignInit, and leave the session's other
 * operations alone. See docs/manual/batches.md. Include the standard's header first, or let this one include "pkcs11.h".
 *
 * Copyright the Strongroom authors. SPDX-License-Identifier: Apache-2.0
 */

#ifndef STRONGROOM_PKCS11_H
#define STRONGROOM_PKCS11_H

#ifndef CKM_VENDOR_DEFINED
#include "pkcs11.h"
#endif

#ifdef __cplusplus
extern "C" {
#endif

/* The arguments and the result of one C_Sign. */
typedef struct SR_SIGN_ITEM {
    CK_BYTE_PTR pData;
    CK_ULONG ulDataLen;
    CK_BYTE_PTR pSignature;  /* NULL asks for the length */
    CK_ULONG ulSignatureLen; /* in: the room; out: the length */
    CK_RV rv;
} SR_SIGN_ITEM;

/* Signs all items. Returns CKR_OK, or the first failed item's result. */
typedef CK_RV (*CK_SR_SignBatch)(CK_SESSION_HANDLE hSession, CK_MECHANISM_PTR pMechanism, CK_OBJECT_HANDLE hKey,
                                 SR_SIGN_ITEM *pItems, CK_ULONG ulCount);

/* Begins a signature, and copies the data. Returns CKR_OPERATION_ACTIVE if the session has 4,096 open ones. */
typedef CK_RV (*CK_SR_SignSubmit)(CK_SESSION_HANDLE hSession, CK_MECHANISM_PTR pMechanism, CK_OBJECT_HANDLE hKey,
                                  CK_BYTE_PTR pData, CK_ULONG ulDataLen, CK_ULONG ulTag);

/*
 * Takes one finished request: its tag, its result, and if that is CKR_OK its signature. Returns CKR_NO_EVENT if none
 * is finished. After a length question or CKR_BUFFER_TOO_SMALL, the next call gives the same request.
 */
typedef CK_RV (*CK_SR_SignPoll)(CK_SESSION_HANDLE hSession, CK_ULONG_PTR pulTag, CK_RV *pResult,
                                CK_BYTE_PTR pSignature, CK_ULONG_PTR pulSignatureLen);

/*
 * A descriptor for your event loop. When it is readable, call SR_SignPoll until CKR_NO_EVENT. Don't read or close it:
 * it ends with the session.
 */
typedef CK_RV (*CK_SR_GetPollDescriptor)(CK_SESSION_HANDLE hSession, int *pDescriptor);

#ifdef __cplusplus
}
#endif

#endif
