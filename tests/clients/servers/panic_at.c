/*
 * Preloaded into `strongroom`, it makes one reading of the clock fail, at which Rust's standard library panics.
 *
 * The names of the files in the directory $PANIC_AT choose the places:
 *   start-COMMAND   the start of the child process `strongroom COMMAND`
 *   kill-COMMAND    the same place, but the process writes a line and is killed by a signal
 *   status          each status request on port 2224
 *   request         the first request on each connection to a local HSM that reads the clock
 *
 * Copyright the Strongroom authors. SPDX-License-Identifier: Apache-2.0
 */

#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <time.h>
#include <unistd.h>

#define NEXT(name) ((__typeof__(&name))dlsym(RTLD_NEXT, #name))

static const char *command = "";
static int is_child;
/* Whether this thread's next reading of the wall clock fails. */
static __thread int is_armed;

/* The HSM's sandbox would forbid reading a file, but not looking for it. */
static int is_chosen(const char *place, const char *name) {
    char path[4096];
    snprintf(path, sizeof path, "%s/%s%s", getenv("PANIC_AT"), place, name);
    return access(path, F_OK) == 0;
}

__attribute__((constructor)) static void start(int argc, char **argv) {
    command = argc > 1 ? argv[1] : "";
    is_child = strcmp(argv[argc - 1], "--detached") == 0 || strcmp(command, "seal-helper") == 0;
    if (is_child && is_chosen("kill-", command)) {
        fputs("last words\n", stderr);
        abort();
    }
    is_armed = is_child && is_chosen("start-", command);
}

/* A status request reads this file, and then the clock. */
int open64(const char *path, int flags, ...) {
    va_list arguments;
    va_start(arguments, flags);
    int mode = va_arg(arguments, int);
    va_end(arguments);
    if (strcmp(path, "/proc/self/statm") == 0 && !(flags & O_PATH) && is_chosen("status", "")) {
        is_armed = 1;
    }
    return NEXT(open64)(path, flags, mode);
}

static int serves_a_client(void) {
    char name[16] = "";
    prctl(PR_GET_NAME, name);
    return strcmp(name, "client") == 0;
}

int clock_gettime(clockid_t clock, struct timespec *time) {
    static __thread int has_failed;
    if (clock == CLOCK_REALTIME && (is_armed || (!has_failed && serves_a_client() && is_chosen("request", "")))) {
        is_armed = 0;
        has_failed = 1;
        errno = EINVAL;
        return -1;
    }
    return NEXT(clock_gettime)(clock, time);
}
