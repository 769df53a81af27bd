/*
 * without_system_calls ENOSYS|EPERM NAME,… PROGRAM ARGUMENT…
 *
 * Runs a program under a seccomp filter that makes these system calls fail, as an old kernel or a sandbox would.
 * `MADV_WIPEONFORK` names that use of madvise, and `after-4.18` every call that is newer than RHEL 8's kernel.
 *
 * Copyright the Strongroom authors. SPDX-License-Identifier: Apache-2.0
 */

#include <errno.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <unistd.h>

#define CALL(name) {#name, SYS_##name}

static const struct {
    const char *name;
    unsigned number;
} CALLS[] = {
    CALL(close_range), CALL(fallocate),  CALL(landlock_create_ruleset), CALL(memfd_secret), CALL(mlock2),
    CALL(mlockall),    CALL(pidfd_open), CALL(pidfd_send_signal),       CALL(statx),
};

static struct sock_filter filter[128];
static unsigned short length;

static void load(unsigned offset) {
    filter[length++] = (struct sock_filter)BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offset);
}

/* Skips `count` instructions unless the comparison holds. */
static void only_if(unsigned short comparison, unsigned value, unsigned char count) {
    filter[length++] = (struct sock_filter)BPF_JUMP(BPF_JMP | comparison | BPF_K, value, 0, count);
}

static void answer(unsigned action) {
    filter[length++] = (struct sock_filter)BPF_STMT(BPF_RET | BPF_K, action);
}

static int refuse(const char *name, unsigned error) {
    load(offsetof(struct seccomp_data, nr));
    if (strcmp(name, "MADV_WIPEONFORK") == 0) {
        only_if(BPF_JEQ, SYS_madvise, 3);
        load(offsetof(struct seccomp_data, args[2]));
        only_if(BPF_JEQ, MADV_WIPEONFORK, 1);
        answer(SECCOMP_RET_ERRNO | EINVAL);
        return 1;
    }
    if (strcmp(name, "after-4.18") == 0) {
        only_if(BPF_JGE, SYS_pidfd_send_signal, 1);
        answer(SECCOMP_RET_ERRNO | error);
        return 1;
    }
    for (size_t at = 0; at < sizeof(CALLS) / sizeof(CALLS[0]); at++) {
        if (strcmp(name, CALLS[at].name) == 0) {
            only_if(BPF_JEQ, CALLS[at].number, 1);
            answer(SECCOMP_RET_ERRNO | error);
            return 1;
        }
    }
    return 0;
}

int main(int count, char **arguments) {
    if (count < 4) {
        return 2;
    }
    unsigned error = strcmp(arguments[1], "EPERM") == 0 ? EPERM : ENOSYS;
    for (char *name = strtok(arguments[2], ","); name; name = strtok(NULL, ",")) {
        if (!refuse(name, error)) {
            fprintf(stderr, "unknown system call %s\n", name);
            return 2;
        }
    }
    answer(SECCOMP_RET_ALLOW);
    struct sock_fprog program = {length, filter};
    if (prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) == 0 && prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &program) == 0) {
        execvp(arguments[3], arguments + 3);
    }
    perror(arguments[3]);
    return 2;
}
