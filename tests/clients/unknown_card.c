/*
 * A PKCS#11 module with the slots of $WRAPPED_MODULE, and before them a reader whose card it does not recognise.
 *
 * Copyright the Strongroom authors. SPDX-License-Identifier: Apache-2.0
 */

#include <dlfcn.h>
#include <stdlib.h>

#include "pkcs11.h"

#define UNKNOWN_SLOT 999

static CK_FUNCTION_LIST functions, *wrapped;

static CK_RV slot_list(CK_BBOOL present, CK_SLOT_ID *slots, CK_ULONG *count) {
    if (slots) {
        slots[0] = UNKNOWN_SLOT;
        *count -= 1;
    }
    CK_RV result = wrapped->C_GetSlotList(present, slots ? slots + 1 : NULL, count);
    *count += 1;
    return result;
}

static CK_RV token_info(CK_SLOT_ID slot, CK_TOKEN_INFO *info) {
    return slot == UNKNOWN_SLOT ? CKR_TOKEN_NOT_RECOGNIZED : wrapped->C_GetTokenInfo(slot, info);
}

CK_RV C_GetFunctionList(CK_FUNCTION_LIST **list) {
    CK_C_GetFunctionList get = (CK_C_GetFunctionList)dlsym(dlopen(getenv("WRAPPED_MODULE"), RTLD_NOW), "C_GetFunctionList");
    CK_RV result = get(&wrapped);
    functions = *wrapped;
    functions.C_GetSlotList = slot_list;
    functions.C_GetTokenInfo = token_info;
    *list = &functions;
    return result;
}
