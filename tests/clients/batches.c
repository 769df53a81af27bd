/*
 * Signs by the functions of strongroom_pkcs11.h and from many threads, and verifies every signature.
 *
 * Arguments: none, or a signal's number and the HSM process that gets it while requests are open.
 *
 * Copyright the Strongroom authors. SPDX-License-Identifier: Apache-2.0
 */

#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>

#include "p11.h"
#include "strongroom_pkcs11.h"

/* The manual's code. */
#include "manual.h"

#define OPEN_MAX 4096
#define MANY (OPEN_MAX + 100)

static Module module;
static CK_FUNCTION_LIST_PTR p11;
static CK_SESSION_HANDLE session;
static CK_OBJECT_HANDLE public_key, key;
static CK_MECHANISM ecdsa = { CKM_ECDSA, NULL, 0 };
static CK_BYTE digests[MANY][32], signatures[MANY][64];
static CK_ULONG finished_count;
static atomic_bool over;

#define SR(name) ((CK_SR_##name)dlsym(module.library, "SR_" #name))

static void verify_all(CK_ULONG count)
{
    for (CK_ULONG i = 0; i < count; i++)
        MUST(verify_p256(p11, session, public_key, digests[i], signatures[i]));
    memset(signatures, 0, sizeof signatures);
}

static void each_item_has_its_own_result(void)
{
    SR_SIGN_ITEM items[] = {
        { digests[0], 32, signatures[1], 63, 0 }, { digests[0], 32, NULL, 0, 9 },
        { NULL, 32, signatures[1], 64, 0 },       { digests[0], 32, signatures[0], 64, 9 },
    };
    EXPECT(SR(SignBatch)(session, &ecdsa, key, items, 4), CKR_BUFFER_TOO_SMALL);
    CHECK(items[0].rv == CKR_BUFFER_TOO_SMALL && items[0].ulSignatureLen == 64);
    CHECK(items[1].rv == CKR_OK && items[1].ulSignatureLen == 64);
    CHECK(items[2].rv == CKR_ARGUMENTS_BAD && items[3].rv == CKR_OK);
    verify_all(1);
    EXPECT(SR(SignBatch)(session + 999, &ecdsa, key, items, 4), CKR_SESSION_HANDLE_INVALID);
    CHECK(items[3].rv == CKR_SESSION_HANDLE_INVALID);
    EXPECT(SR(SignBatch)(session, &ecdsa, public_key, items, 4), CKR_KEY_TYPE_INCONSISTENT);
    EXPECT(SR(SignBatch)(session, NULL, key, items, 4), CKR_ARGUMENTS_BAD);
    EXPECT(SR(SignBatch)(session, &ecdsa, key, NULL, 4), CKR_ARGUMENTS_BAD);
    MUST(SR(SignBatch)(session, &ecdsa, key, NULL, 0));
}

static bool is_readable(int milliseconds)
{
    struct pollfd polled = { .events = POLLIN };
    MUST(SR(GetPollDescriptor)(session, &polled.fd));
    return poll(&polled, 1, milliseconds) == 1;
}

static void a_signature_without_room_is_kept(void)
{
    CK_ULONG tag, length = 63;
    CK_RV result, rv;
    MUST(SR(SignSubmit)(session, &ecdsa, key, digests[0], 32, 77));
    while ((rv = SR(SignPoll)(session, &tag, &result, signatures[0], &length)) == CKR_NO_EVENT)
        CHECK(is_readable(60000));
    CHECK(rv == CKR_BUFFER_TOO_SMALL && length == 64);
    MUST(SR(SignPoll)(session, &tag, &result, signatures[0], &length));
    CHECK(tag == 77 && result == CKR_OK);
    verify_all(1);
    /* An idle session does not wake its event loop. */
    CHECK(!is_readable(20));
}

static void finished(CK_ULONG tag, CK_RV result, CK_BYTE *signature, CK_ULONG length)
{
    MUST(result);
    CHECK(tag < OPEN_MAX && length == 64);
    memcpy(signatures[tag], signature, 64);
    finished_count++;
}

static void *sign_until_over(void *digest)
{
    CK_SESSION_HANDLE own = open_session(p11);
    CK_BYTE signature[64];
    for (int round = 0; round < 20 || !over; round++) {
        MUST(sign_p256(p11, own, key, digest, signature));
        MUST(verify_p256(p11, own, public_key, digest, signature));
    }
    return NULL;
}

int main(int count, char **arguments)
{
    module = module_load(variable("STRONGROOM_PKCS11"));
    p11 = module.functions;
    int files = open_files();
    MUST(initialize(p11));
    session = open_session(p11);
    login(p11, session);
    /* A session key: each HSM has to get it first. */
    generate_p256(p11, session, NULL, &public_key, &key);
    for (int i = 0; i < MANY; i++)
        memcpy(digests[i], &i, sizeof i);

    each_item_has_its_own_result();
    a_signature_without_room_is_kept();
    MUST(sign_all(module.library, session, key, digests, signatures, MANY));
    verify_all(MANY);

    pthread_t threads[16];
    for (size_t i = 0; i < COUNT(threads); i++)
        CHECK(pthread_create(&threads[i], NULL, sign_until_over, digests[i]) == 0);
    for (int i = 0; i < OPEN_MAX; i++)
        MUST(SR(SignSubmit)(session, &ecdsa, key, digests[i], 32, i));
    EXPECT(SR(SignSubmit)(session, &ecdsa, key, digests[0], 32, 0), CKR_OPERATION_ACTIVE);
    sleep_us(100000);
    CHECK(count == 1 || kill(atoi(arguments[2]), atoi(arguments[1])) == 0);
    while (finished_count < OPEN_MAX) {
        CHECK(is_readable(60000));
        MUST(on_readable(SR(SignPoll), session, finished));
    }
    over = true;
    for (size_t i = 0; i < COUNT(threads); i++)
        pthread_join(threads[i], NULL);
    verify_all(OPEN_MAX);

    MUST(SR(SignSubmit)(session, &ecdsa, key, digests[0], 32, 0));
    MUST(p11->C_Finalize(NULL));
    CHECK(open_files() == files);
    return 0;
}
