/* Makes the disk of a process fail.
 *
 * This library is preloaded into a process. After the signal SIGRTMIN, its writes at a position in a file fail with ENOSPC,
 * and after SIGRTMIN + 1 with EIO, until the process ends. That needs a seccomp filter, because Strom makes these system
 * calls without libc. While the file CHAOS_FOLDER.fails exists, `statx` fails with EIO for everything below CHAOS_FOLDER.
 */
#define _GNU_SOURCE
#include <errno.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <signal.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

static char below[4096], flag[4096];

static void fail_writes(int number) {
    struct sock_filter code[] = {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_pwrite64, 3, 0),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_pwritev, 2, 0),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_fallocate, 1, 0),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ERRNO | (number == SIGRTMIN ? ENOSPC : EIO)),
    };
    struct sock_fprog program = {sizeof code / sizeof *code, code};
    if (syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, SECCOMP_FILTER_FLAG_TSYNC, &program)) abort();
}

int statx(int folder, const char *path, int flags, unsigned mask, struct statx *result) {
    /* Rust passes a null pointer to find out whether the call exists. */
    const char *volatile name = path;
    if (*below && name && !strncmp(name, below, strlen(below)) && !access(flag, F_OK)) {
        errno = EIO;
        return -1;
    }
    return (int)syscall(SYS_statx, folder, path, flags, mask, result);
}

__attribute__((constructor)) static void install(void) {
    const char *folder = getenv("CHAOS_FOLDER");
    if (folder) {
        snprintf(below, sizeof below, "%s/", folder);
        snprintf(flag, sizeof flag, "%s.fails", folder);
    }
    struct sigaction action = {.sa_handler = fail_writes, .sa_flags = SA_RESTART};
    if (prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) || sigaction(SIGRTMIN, &action, nullptr) || sigaction(SIGRTMIN + 1, &action, nullptr)) abort();
}
