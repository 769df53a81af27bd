/*
 * without_system_calls ENOSYS|EPERM NAME,… PROGRAM ARGUMENT…
 *
 * Runs a program under a seccomp filter that makes these system calls fail, as an old kernel or a sandbox would.
 * `MADV_WIPEONFORK`, `PR_GET_AUXV` and `CLOSE_RANGE_CLOEXEC` name one use of a call, which fails with
 * EINVAL. `after-4.18` names every call, and every use of prctl, madvise and getrandom, that is newer than Linux 4.18.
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
#include <sys/random.h>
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

/* Refuses a call if the comparison holds for one of its arguments. */
static int refuse_use(unsigned number, unsigned argument, unsigned short comparison, unsigned value) {
    load(offsetof(struct seccomp_data, nr));
    only_if(BPF_JEQ, number, 3);
    load(offsetof(struct seccomp_data, args) + argument * sizeof(__u64));
    only_if(comparison, value, 1);
    answer(SECCOMP_RET_ERRNO | EINVAL);
    return 1;
}

static int refuse(const char *name, unsigned error) {
    if (strcmp(name, "MADV_WIPEONFORK") == 0) {
        return refuse_use(SYS_madvise, 2, BPF_JEQ, MADV_WIPEONFORK);
    }
    if (strcmp(name, "PR_GET_AUXV") == 0) {
        /* Debian 12's headers lack the name. */
        return refuse_use(SYS_prctl, 0, BPF_JEQ, 0x41555856);
    }
    if (strcmp(name, "CLOSE_RANGE_CLOEXEC") == 0) {
        return refuse_use(SYS_close_range, 2, BPF_JSET, CLOSE_RANGE_CLOEXEC);
    }
    load(offsetof(struct seccomp_data, nr));
    if (strcmp(name, "after-4.18") == 0) {
        only_if(BPF_JGE, SYS_pidfd_send_signal, 1);
        answer(SECCOMP_RET_ERRNO | error);
        return refuse_use(SYS_prctl, 0, BPF_JGT, PR_SET_SPECULATION_CTRL) &&
               refuse_use(SYS_madvise, 2, BPF_JGT, MADV_KEEPONFORK) && refuse_use(SYS_getrandom, 2, BPF_JSET, GRND_INSECURE);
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
