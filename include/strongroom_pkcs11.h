/*
 * What libstrongroom_pkcs11.so has beyond PKCS#11 and CloudHSM: wallets, and many signatures from one thread.
 *
 * Include the standard's header first, or let this one include "pkcs11.h".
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

/* BIP-32 and SLIP-10, with Thales Luna's names and numbers. See docs/manual/use/wallets.md. */
#ifndef CKM_BIP32_MASTER_DERIVE
#define CKM_BIP32_MASTER_DERIVE 0x80000E00UL
#define CKM_BIP32_CHILD_DERIVE 0x80000E01UL
#define CKK_BIP32 0x80000014UL

#define CKA_BIP32_CHAIN_CODE 0x80001100UL         /* 32 bytes */
#define CKA_BIP32_VERSION_BYTES 0x80001101UL      /* 4 bytes, big-endian */
#define CKA_BIP32_CHILD_INDEX 0x80001102UL        /* CK_ULONG */
#define CKA_BIP32_CHILD_DEPTH 0x80001103UL        /* CK_ULONG */
#define CKA_BIP32_ID 0x80001104UL                 /* 20 bytes */
#define CKA_BIP32_FINGERPRINT 0x80001105UL        /* 4 bytes */
#define CKA_BIP32_PARENT_FINGERPRINT 0x80001106UL /* 4 bytes */

#define CKR_BIP32_CHILD_INDEX_INVALID 0x80000083UL
#define CKR_BIP32_INVALID_HARDENED_DERIVATION 0x80000084UL
#define CKR_BIP32_MASTER_SEED_LEN_INVALID 0x80000085UL
#define CKR_BIP32_MASTER_SEED_INVALID 0x80000086UL
#define CKR_BIP32_INVALID_KEY_PATH_LEN 0x80000087UL

#define CKF_BIP32_HARDENED 0x80000000UL

typedef struct CK_BIP32_MASTER_DERIVE_PARAMS {
    CK_ATTRIBUTE_PTR pPublicKeyTemplate;
    CK_ULONG ulPublicKeyAttributeCount;
    CK_ATTRIBUTE_PTR pPrivateKeyTemplate;
    CK_ULONG ulPrivateKeyAttributeCount;
    CK_OBJECT_HANDLE hPublicKey;  /* out */
    CK_OBJECT_HANDLE hPrivateKey; /* out */
} CK_BIP32_MASTER_DERIVE_PARAMS;

typedef struct CK_BIP32_CHILD_DERIVE_PARAMS {
    CK_ATTRIBUTE_PTR pPublicKeyTemplate;
    CK_ULONG ulPublicKeyAttributeCount;
    CK_ATTRIBUTE_PTR pPrivateKeyTemplate;
    CK_ULONG ulPrivateKeyAttributeCount;
    CK_ULONG_PTR pulPath;
    CK_ULONG ulPathLen;
    CK_OBJECT_HANDLE hPublicKey;  /* out */
    CK_OBJECT_HANDLE hPrivateKey; /* out: CK_INVALID_HANDLE if the parent is a public key */
    CK_ULONG ulPathErrorIndex;    /* out: the step that has failed */
} CK_BIP32_CHILD_DERIVE_PARAMS;
#endif

/* A CKK_BIP32 public key as text, "xpub…". C_CreateObject takes it in place of the key's parts. */
#define CKA_STRONGROOM_XPUB 0xD3520004UL

/* BIP-340. With the parameter below, it signs and verifies under the key as BIP-341 tweaks it. */
#define CKM_STRONGROOM_SCHNORR 0xD3520001UL

typedef struct CK_STRONGROOM_TAPROOT_PARAMS {
    CK_BYTE_PTR pMerkleRoot;
    CK_ULONG ulMerkleRootLen; /* 32, or 0 for an output without scripts */
} CK_STRONGROOM_TAPROOT_PARAMS;

/*
 * Find the functions below with dlsym(). They take the sessions, mechanisms and keys of C_SignInit, and leave the
 * session's other operations alone. See docs/manual/use/clients.md.
 *
 * The HSM checks and audits each signature separately. A list can have any length. A session can have 4,096 open
 * requests, each with up to 1 MiB of data. They finish in any order, and closing the session abandons them. A key with
 * CKA_ALWAYS_AUTHENTICATE gets CKR_USER_NOT_LOGGED_IN: use C_Sign.
 *
 * SR_SignSubmit and SR_SignPoll block while they open a connection, read a key's attributes for the first time, or move
 * to another HSM. If no HSM answers, they block once for client.json's retry_timeout_ms, and all open requests fail.
 */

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
