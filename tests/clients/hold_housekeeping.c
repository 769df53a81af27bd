/* LD_PRELOAD: an HSM's housekeeping thread starts only once the file RELEASE_FILE exists. Until then each connection keeps
 * its records of key use, as it does while that thread waits for a stalled disk. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

/* A new thread of a Rust program names itself, before it takes any lock. */
int pthread_setname_np(pthread_t thread, const char *name) {
    int (*next)(pthread_t, const char *) = dlsym(RTLD_NEXT, "pthread_setname_np");
    const char *file = getenv("RELEASE_FILE");
    if (file && strcmp(name, "housekeeping") == 0)
        while (access(file, F_OK) != 0)
            usleep(10000);
    return next(thread, name);
}
