/* Makes each sync of a process take longer by BENCH_SYNC_DELAY_US microseconds, as on a cloud disk. Concurrent syncs wait at
 * the same time.
 *
 * This library is preloaded into Strom and into Kafka. Strom makes some system calls without libc, so a seccomp filter
 * redirects fsync, fdatasync and syncfs to a SIGSYS handler. The handler repeats the call with a mark in an unused argument,
 * which the filter lets pass. Writes to files that are open with O_DSYNC are delayed as well. msync is not, because Kafka
 * follows it with an fsync of the same index.
 */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <signal.h>
#include <stddef.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <time.h>
#include <ucontext.h>
#include <unistd.h>

#if defined(__x86_64__)
#define FIRST_ARGUMENT(context) ((context)->uc_mcontext.gregs[REG_RDI])
#define RESULT(context) ((context)->uc_mcontext.gregs[REG_RAX])
#else
#define FIRST_ARGUMENT(context) ((context)->uc_mcontext.regs[0])
#define RESULT(context) ((context)->uc_mcontext.regs[0])
#endif
#define MARK 0x5374726fL

static struct timespec delay;

static void wait_for_disk(void) {
    struct timespec left = delay;
    while (clock_nanosleep(CLOCK_MONOTONIC, 0, &left, &left) == EINTR) {}
}

static void on_sync(int number, siginfo_t *info, void *untyped) {
    (void)number;
    ucontext_t *context = untyped;
    int saved = errno;
    wait_for_disk();
    long result = syscall(info->si_syscall, (int)FIRST_ARGUMENT(context), MARK);
    RESULT(context) = result < 0 ? -errno : result;
    errno = saved;
}

static void wait_if_synchronous(int file) {
    int flags = fcntl(file, F_GETFL);
    if (flags >= 0 && (flags & O_DSYNC)) wait_for_disk();
}

ssize_t pwrite64(int file, const void *bytes, size_t length, off64_t offset) {
    wait_if_synchronous(file);
    return syscall(SYS_pwrite64, file, bytes, length, offset);
}

ssize_t pwritev64(int file, const struct iovec *chunks, int count, off64_t offset) {
    wait_if_synchronous(file);
    return syscall(SYS_pwritev, file, chunks, count, offset, 0);
}

__attribute__((constructor)) static void install(void) {
    long delay_us = atol(getenv("BENCH_SYNC_DELAY_US"));
    delay = (struct timespec){delay_us / 1000000, delay_us % 1000000 * 1000};
    struct sock_filter code[] = {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_fsync, 2, 0),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_fdatasync, 1, 0),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_syncfs, 0, 2),
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, args[1])),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, MARK, 0, 1),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_TRAP),
    };
    struct sock_fprog program = {sizeof code / sizeof *code, code};
    struct sigaction action = {.sa_sigaction = on_sync, .sa_flags = SA_SIGINFO | SA_RESTART};
    if (sigaction(SIGSYS, &action, nullptr) || prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0)) abort();
    if (syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, SECCOMP_FILTER_FLAG_SPEC_ALLOW, &program)) abort();
}
