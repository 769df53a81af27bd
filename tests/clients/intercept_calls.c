/*
 * intercept_calls sync-delay FILE PROGRAM ARGUMENT…
 * intercept_calls landlock-abi VERSION PROGRAM ARGUMENT…
 *
 * Runs a program and its descendants under a seccomp filter whose calls go to a supervisor process. The supervisor
 * holds each fsync and fdatasync for the milliseconds in FILE, which may change meanwhile. Or it reports an older
 * version of Landlock, so that the program asks the kernel only for that version's rules. It ends with the last process
 * under the filter.
 *
 * Copyright the Strongroom authors. SPDX-License-Identifier: Apache-2.0
 */

#include <err.h>
#include <linux/filter.h>
#include <linux/landlock.h>
#include <linux/seccomp.h>
#include <poll.h>
#include <pthread.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

static int listener;
static const char *setting;

static void *answer(void *argument) {
    struct seccomp_notif *call = argument;
    struct seccomp_notif_resp response = {.id = call->id, .flags = SECCOMP_USER_NOTIF_FLAG_CONTINUE};
    if (call->data.nr != SYS_landlock_create_ruleset) {
        unsigned ms = 0;
        FILE *file = fopen(setting, "r");
        if (file) {
            if (fscanf(file, "%u", &ms) == 1) {
                usleep(ms * 1000);
            }
            fclose(file);
        }
    } else if (call->data.args[2] == LANDLOCK_CREATE_RULESET_VERSION) {
        response = (struct seccomp_notif_resp){.id = call->id, .val = atoi(setting)};
    }
    /* It fails if the caller was killed. */
    ioctl(listener, SECCOMP_IOCTL_NOTIF_SEND, &response);
    free(call);
    return NULL;
}

static void supervise(void) {
    struct pollfd polled = {.fd = listener, .events = POLLIN};
    while (poll(&polled, 1, -1) == 1 && !(polled.revents & POLLHUP)) {
        struct seccomp_notif *call = calloc(1, sizeof(*call));
        pthread_t thread;
        if (ioctl(listener, SECCOMP_IOCTL_NOTIF_RECV, call) != 0) {
            free(call);
        } else if (pthread_create(&thread, NULL, answer, call) == 0) {
            pthread_detach(thread);
        } else {
            answer(call);
        }
    }
}

/* Sends `listener` over a socket, or receives it. */
static void pass_listener(int socket, int is_sender) {
    _Alignas(struct cmsghdr) char control[CMSG_SPACE(sizeof(int))] = {0};
    struct iovec byte = {&(char){0}, 1};
    struct msghdr message = {.msg_iov = &byte, .msg_iovlen = 1, .msg_control = control, .msg_controllen = sizeof(control)};
    struct cmsghdr *header = CMSG_FIRSTHDR(&message);
    *header = (struct cmsghdr){.cmsg_len = CMSG_LEN(sizeof(int)), .cmsg_level = SOL_SOCKET, .cmsg_type = SCM_RIGHTS};
    memcpy(CMSG_DATA(header), &listener, sizeof(int));
    if ((is_sender ? sendmsg(socket, &message, 0) : recvmsg(socket, &message, 0)) != 1) {
        err(2, "cannot pass the listener");
    }
    memcpy(&listener, CMSG_DATA(header), sizeof(int));
}

static void install_filter(unsigned first, unsigned second) {
    struct sock_filter filter[] = {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, first, 2, 0),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, second, 1, 0),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_USER_NOTIF),
    };
    struct sock_fprog program = {sizeof(filter) / sizeof(filter[0]), filter};
    /* A signal does not interrupt a real sync either. The flag for that is newer than Ubuntu 22.04's kernel. */
    const unsigned listen = SECCOMP_FILTER_FLAG_NEW_LISTENER, wait_killable = 1 << 5;
    if (prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) != 0 ||
        ((listener = syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, listen | wait_killable, &program)) < 0 &&
         (listener = syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, listen, &program)) < 0)) {
        err(2, "cannot install the filter");
    }
}

int main(int count, char **arguments) {
    int sockets[2];
    if (count < 4 || socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, sockets) != 0) {
        return 2;
    }
    setting = arguments[2];
    /* The supervisor is a grandchild without the program's output, so that nobody waits for it. */
    pid_t child = fork();
    if (child == 0) {
        if (fork() == 0) {
            close(sockets[0]);
            close(STDIN_FILENO);
            close(STDOUT_FILENO);
            close(STDERR_FILENO);
            setsid();
            pass_listener(sockets[1], 0);
            supervise();
        }
        _exit(0);
    }
    waitpid(child, NULL, 0);
    if (strcmp(arguments[1], "sync-delay") == 0) {
        install_filter(SYS_fsync, SYS_fdatasync);
    } else {
        install_filter(SYS_landlock_create_ruleset, SYS_landlock_create_ruleset);
    }
    pass_listener(sockets[0], 1);
    execvp(arguments[3], arguments + 3);
    err(2, "%s", arguments[3]);
}
