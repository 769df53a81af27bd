/* LD_PRELOAD: kills a command at one of its steps. A step is a line on standard output, or a file's replacement: each
 * change on a server is followed by one of the two. KILL_AT_STEP counts from 1; KILL_AT_TEXT names a line,
 * and STOP_AT_TEXT one at which the command only stops. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

static int steps;

static void step(void) {
    const char *last = getenv("KILL_AT_STEP");
    if (last && __atomic_add_fetch(&steps, 1, __ATOMIC_SEQ_CST) == atoi(last))
        kill(getpid(), SIGKILL);
}

int rename(const char *from, const char *to) {
    int (*next)(const char *, const char *) = dlsym(RTLD_NEXT, "rename");
    step();
    return next(from, to);
}

ssize_t write(int descriptor, const void *bytes, size_t count) {
    ssize_t (*next)(int, const void *, size_t) = dlsym(RTLD_NEXT, "write");
    const char *text = getenv("KILL_AT_TEXT");
    if (descriptor == STDOUT_FILENO && text && memmem(bytes, count, text, strlen(text)))
        kill(getpid(), SIGKILL);
    text = getenv("STOP_AT_TEXT");
    if (descriptor == STDOUT_FILENO && text && memmem(bytes, count, text, strlen(text)))
        kill(getpid(), SIGSTOP);
    if (descriptor == STDOUT_FILENO && memchr(bytes, '\n', count))
        step();
    return next(descriptor, bytes, count);
}
