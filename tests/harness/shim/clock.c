/* Shifts the wall clock of a process by CHAOS_CLOCK_OFFSET_S seconds. Other clocks stay as they are.
 *
 * This library is preloaded into a process. Strom calls the vDSO without libc, so replacing libc's function would have
 * no effect. Instead, the process's own copy of the vDSO's clock_gettime gets a jump to the function below (x86-64).
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static long offset_s;

static int shifted(clockid_t clock, struct timespec *time) {
    long result;
    __asm__ volatile("syscall" : "=a"(result) : "0"((long)SYS_clock_gettime), "D"((long)clock), "S"(time) : "rcx", "r11", "memory");
    if (result == 0 && (clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE)) time->tv_sec += offset_s;
    return (int)result;
}

__attribute__((constructor)) static void install(void) {
    const char *offset = getenv("CHAOS_CLOCK_OFFSET_S");
    if (!offset) return;
    offset_s = atol(offset);
    void *vdso = dlopen("linux-vdso.so.1", RTLD_LAZY | RTLD_NOLOAD);
    void *entry = vdso ? dlsym(vdso, "__vdso_clock_gettime") : nullptr;
    /* movabs $shifted, %rax; jmp *%rax */
    unsigned char jump[12] = {0x48, 0xb8, [10] = 0xff, 0xe0};
    uintptr_t target = (uintptr_t)shifted;
    memcpy(jump + 2, &target, sizeof target);
    int memory = open("/proc/self/mem", O_WRONLY | O_CLOEXEC);
    if (!entry || pwrite(memory, jump, sizeof jump, (off_t)(uintptr_t)entry) != sizeof jump) {
        perror("clock.c: cannot change the clock of this process");
        _exit(1);
    }
    close(memory);
}
