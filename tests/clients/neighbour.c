/*
 * Two users of one cluster. `neighbour good THREADS MS` logs in, makes a key, signs with it, and prints its rate and its 99th
 * percentile in microseconds. Any failed call ends it. `neighbour RESOURCE COUNT` takes what it can get, prints a line, and
 * holds on until its input ends.
 *
 * Copyright the Strongroom authors. SPDX-License-Identifier: Apache-2.0
 */

#include <pthread.h>
#include <stdatomic.h>
#include <sys/mman.h>
#include <sys/wait.h>

#include "p11.h"

#define THREADS_MAX 256
#define LATENCY_US_MAX 1000000

static CK_FUNCTION_LIST_PTR p11;
static CK_OBJECT_HANDLE key;
static CK_BBOOL yes = CK_TRUE;
static atomic_bool is_over;
static atomic_long latencies[LATENCY_US_MAX + 1];
/* Shared with the workers: their calls that have failed. */
static atomic_int *refusals;
/* Shared with the workers: how many of them have yet to make their key. */
static atomic_int *starting_workers;

static long now_us(void)
{
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return now.tv_sec * 1000000 + now.tv_nsec / 1000;
}

static CK_SESSION_HANDLE start(void)
{
    p11 = module_load(variable("STRONGROOM_PKCS11")).functions;
    MUST(initialize(p11));
    CK_SESSION_HANDLE session = open_session(p11);
    login(p11, session);
    return session;
}

static void make_key(CK_SESSION_HANDLE session)
{
    CK_BYTE p256[] = { 0x06, 0x08, 0x2a, 0x86, 0x48, 0xce, 0x3d, 0x03, 0x01, 0x07 };
    CK_ATTRIBUTE public[] = { { CKA_EC_PARAMS, p256, sizeof p256 } };
    CK_ATTRIBUTE private[] = { { CKA_TOKEN, &yes, 1 }, { CKA_SIGN, &yes, 1 } };
    CK_MECHANISM mechanism = { CKM_EC_KEY_PAIR_GEN, NULL, 0 };
    CK_OBJECT_HANDLE half;
    MUST(p11->C_GenerateKeyPair(session, &mechanism, public, 1, private, 2, &half, &key));
}

static CK_RV sign(CK_SESSION_HANDLE session)
{
    CK_MECHANISM mechanism = { CKM_ECDSA, NULL, 0 };
    CK_BYTE digest[32] = { 7 }, signature[64];
    CK_ULONG length = sizeof signature;
    CK_RV rv = p11->C_SignInit(session, &mechanism, key);
    return rv != CKR_OK ? rv : p11->C_Sign(session, digest, sizeof digest, signature, &length);
}

static void *sign_at_full_speed(void *unused)
{
    CK_SESSION_HANDLE session = open_session(p11);
    while (!is_over) {
        long begun = now_us();
        MUST(sign(session));
        long took = now_us() - begun;
        latencies[took < LATENCY_US_MAX ? took : LATENCY_US_MAX]++;
    }
    return unused;
}

/* Often enough that no other thread takes its connection. */
static void *sign_until_told(void *unused)
{
    CK_SESSION_HANDLE session = open_session(p11);
    while (*refusals == 0) {
        sign(session);
        usleep(500000);
    }
    return unused;
}

static void *sign_now_and_then(void *unused)
{
    CK_SESSION_HANDLE session = open_session(p11);
    for (int i = 0; i < 4; i++) {
        MUST(sign(session));
        usleep(300000);
    }
    return unused;
}

static void *derive_slowly(void *unused)
{
    CK_SESSION_HANDLE session = open_session(p11);
    /* CK_PKCS5_PBKD2_PARAMS2, which p11-kit's header lacks: a given salt, and HMAC-SHA-256. */
    CK_ULONG parameter[] = { 1, (CK_ULONG) "0123456789abcdef", 16, 2000000, 4, 0, 0, (CK_ULONG) "password", 8 };
    CK_MECHANISM mechanism = { CKM_PKCS5_PBKD2, parameter, sizeof parameter };
    CK_ULONG type = CKK_GENERIC_SECRET, length = 64;
    CK_ATTRIBUTE template[] = { { CKA_KEY_TYPE, &type, sizeof type }, { CKA_VALUE_LEN, &length, sizeof length } };
    for (CK_OBJECT_HANDLE made; !is_over;)
        MUST(p11->C_GenerateKey(session, &mechanism, template, COUNT(template), &made));
    return unused;
}

static pthread_t threads[THREADS_MAX];

static void spawn(int count, void *(*work)(void *))
{
    CHECK(count <= THREADS_MAX);
    for (int i = 0; i < count; i++)
        CHECK(pthread_create(&threads[i], NULL, work, NULL) == 0);
}

static void join(int count)
{
    for (int i = 0; i < count; i++)
        CHECK(pthread_join(threads[i], NULL) == 0);
}

static void wait_for_end_of_input(void)
{
    for (char byte; read(STDIN_FILENO, &byte, 1) > 0;) { }
}

static void be_good(int count, int ms)
{
    CK_SESSION_HANDLE session = start();
    make_key(session);
    long begun = now_us(), total = 0, below = 0, p99 = 0;
    spawn(count, sign_at_full_speed);
    usleep(ms * 1000);
    is_over = true;
    join(count);
    double seconds = (now_us() - begun) / 1e6;
    for (int us = 0; us <= LATENCY_US_MAX; us++)
        total += latencies[us];
    while ((below += latencies[p99]) * 100 < total * 99)
        p99++;
    MUST(p11->C_DestroyObject(session, key));
    MUST(p11->C_Finalize(NULL));
    printf("%.0f %ld\n", total / seconds, p99);
}

/* Makes data objects until one is refused, or there are `count`. */
static void store(CK_SESSION_HANDLE session, CK_BBOOL on_token, size_t bytes, long count)
{
    static CK_BYTE value[1000000];
    CK_OBJECT_CLASS class = CKO_DATA;
    CK_OBJECT_HANDLE made;
    CK_ATTRIBUTE template[] = { { CKA_CLASS, &class, sizeof class }, { CKA_TOKEN, &on_token, 1 },
                                { CKA_LABEL, "hoard", 5 }, { CKA_VALUE, value, bytes } };
    CK_RV rv = CKR_OK;
    while (count-- > 0 && *refusals == 0 && (rv = p11->C_CreateObject(session, template, COUNT(template), &made)) == CKR_OK) { }
    CHECK(rv == CKR_OK || rv == CKR_DEVICE_MEMORY);
    *refusals += rv != CKR_OK;
}

/* As fast as it can, so that many deletions share a transaction. */
static void destroy_stored(CK_SESSION_HANDLE session)
{
    CK_ATTRIBUTE template[] = { { CKA_LABEL, "hoard", 5 } };
    CK_OBJECT_HANDLE found[1000];
    CK_ULONG count;
    MUST(p11->C_FindObjectsInit(session, template, COUNT(template)));
    MUST(p11->C_FindObjects(session, found, COUNT(found), &count));
    CHECK(count >= 20);
    while (count-- > 0)
        MUST(p11->C_DestroyObject(session, found[count]));
}

/* One of several processes. It returns when any of them was refused, or it has all that a process can have. */
static void take(const char *resource)
{
    CK_SESSION_HANDLE session = start();
    if (strcmp(resource, "connections") == 0) {
        make_key(session);
        /* The threads saturate the machine, which would delay the other workers' logins. */
        for (--*starting_workers; *starting_workers > 0 && *refusals == 0;)
            usleep(100000);
        spawn(64, sign_until_told);
        join(64);
    } else if (strcmp(resource, "session-objects") == 0) {
        store(session, CK_FALSE, 1, 16384);
    } else if (strcmp(resource, "session-bytes") == 0) {
        store(session, CK_FALSE, 1000000, 30);
    } else if (strcmp(resource, "token-objects") == 0) {
        store(session, CK_TRUE, 1, 1000000);
    } else if (strcmp(resource, "disk") == 0) {
        store(session, CK_TRUE, 1000000, 1000);
    } else if (strcmp(resource, "destroy") == 0) {
        destroy_stored(session);
    } else if (strcmp(resource, "threads") == 0) {
        make_key(session);
        spawn(100, sign_now_and_then);
        join(100);
    } else {
        CHECK(strcmp(resource, "idle") == 0);
    }
}

/* Programs that end without a logout. */
static void leave_logins(void)
{
    for (int status = 0; status == 0;) {
        if (fork() == 0) {
            start();
            _exit(0);
        }
        wait(&status);
    }
    ++*refusals;
}

static void run_workers(const char *resource, int count)
{
    int done[2];
    CHECK(pipe(done) == 0);
    for (int i = 0; i < count; i++) {
        if (fork() == 0) {
            take(resource);
            close(done[1]);
            wait_for_end_of_input();
            _exit(0);
        }
    }
    close(done[1]);
    /* The module hides that an HSM is full, so a byte of input tells of it. */
    if (strcmp(resource, "connections") == 0)
        *refusals += read(STDIN_FILENO, &count, 1) >= 0;
    CHECK(read(done[0], &count, 1) == 0);
}

int main(int argc, char **argv)
{
    CHECK(argc >= 3);
    int count = atoi(argv[2]);
    refusals = mmap(NULL, 2 * sizeof *refusals, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    starting_workers = refusals + 1;
    *starting_workers = count;
    if (strcmp(argv[1], "good") == 0) {
        CHECK(argc == 4);
        be_good(count, atoi(argv[3]));
        return 0;
    }
    if (strcmp(argv[1], "processor") == 0) {
        make_key(start());
        spawn(count, sign_at_full_speed);
    } else if (strcmp(argv[1], "slow-operations") == 0) {
        start();
        spawn(count, derive_slowly);
    } else if (strcmp(argv[1], "logins") == 0) {
        leave_logins();
    } else {
        run_workers(argv[1], count);
    }
    dprintf(STDOUT_FILENO, "%d refusals\n", *refusals);
    wait_for_end_of_input();
    int failed = 0;
    for (int status; wait(&status) > 0;)
        failed |= status != 0;
    _exit(failed);
}
