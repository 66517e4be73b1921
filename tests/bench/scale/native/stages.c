/* Logs the CPU time of each Tokio task, and the addresses of the locks on which threads sleep. ../stages.py reads the log.
 *
 * This library is preloaded into an ordinary build of Strom that has its symbols. The file BENCH_TASK_TABLES has the positions of
 * Tokio's task vtables in the program, in ascending order. Their first entry, `poll`, is replaced by a function that reads the
 * thread's CPU clock before and after. A profiling timer adds stacks, which give the tasks their names and show what other
 * threads do. Rust's locks sleep through libc's `syscall`, which this library wraps.
 *
 * The log is the file BENCH_STAGE_LOGS/PID, and consists of 64-bit words. The reader sets the first one to switch logging on. The
 * second one counts the words of the entries that follow. An entry is `kind | values << 8`, a key, and the values.
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <execinfo.h>
#include <fcntl.h>
#include <link.h>
#include <linux/futex.h>
#include <signal.h>
#include <stdarg.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <time.h>
#include <unistd.h>

enum kind { TASK_POLL = 1, TASK_STACK, LOCK_STACK, THREAD_STACK };
/* Positions in Tokio's `Header` and `Vtable` (runtime/task/core.rs and raw.rs), in words. */
enum { HEADER_VTABLE = 2, VTABLE_TRAILER_OFFSET = 7, VTABLE_ID_OFFSET = 9 };
enum { LOG_WORDS = 1 << 26, TABLES_MAX = 8192, FRAMES_MAX = 128, KNOWN_LOCKS = 1 << 16, SAMPLE_INTERVAL_US = 10000 };

struct table {
    uintptr_t *vtable;
    void (*poll)(void *);
};

static struct table tables[TABLES_MAX];
static size_t table_count;
static uintptr_t program, known_locks[KNOWN_LOCKS];
static uint64_t *words;
static __thread __attribute__((tls_model("initial-exec"))) uint64_t current_task, nested_ns;

static void fail(const char *reason) {
    fprintf(stderr, "stages.c: %s\n", reason);
    _exit(1);
}

static int is_on(void) {
    return words && __atomic_load_n(&words[0], __ATOMIC_RELAXED);
}

static void append(enum kind kind, uint64_t key, const uint64_t *values, size_t count) {
    uint64_t at = 2 + __atomic_fetch_add(&words[1], 2 + count, __ATOMIC_RELAXED);
    if (at + 2 + count >= LOG_WORDS) fail("the log is full. Measure for a shorter time");
    words[at + 1] = key;
    for (size_t n = 0; n < count; ++n) words[at + 2 + n] = values[n];
    __atomic_store_n(&words[at], kind | count << 8, __ATOMIC_RELEASE);
}

static void append_stack(enum kind kind, uint64_t key) {
    void *frames[FRAMES_MAX];
    uint64_t positions[FRAMES_MAX];
    int saved = errno, count = backtrace(frames, FRAMES_MAX);
    for (int n = 0; n < count; ++n) positions[n] = (uintptr_t)frames[n] - program;
    append(kind, key, positions, (size_t)count);
    errno = saved;
}

static uint64_t cpu_ns(void) {
    struct timespec used;
    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &used);
    return (uint64_t)used.tv_sec * 1000000000 + (uint64_t)used.tv_nsec;
}

static int compare(const void *vtable, const void *table) {
    const void *other = ((const struct table *)table)->vtable;
    return (vtable > other) - (vtable < other);
}

static void timed_poll(void *task) {
    const struct table *table = bsearch(((void **)task)[HEADER_VTABLE], tables, table_count, sizeof *tables, compare);
    if (!table) fail("the layout of Tokio's task header has changed");
    if (!is_on()) return table->poll(task);
    /* Workers are tasks too, so polls nest. The task may be freed when its poll returns. */
    uint64_t id = *(uint64_t *)((char *)task + table->vtable[VTABLE_ID_OFFSET]), outer = current_task, outer_ns = nested_ns;
    current_task = id;
    nested_ns = 0;
    uint64_t begun = cpu_ns();
    table->poll(task);
    uint64_t used = cpu_ns() - begun, own = used - nested_ns;
    current_task = outer;
    nested_ns = outer_ns + used;
    append(TASK_POLL, id, &own, 1);
}

static void on_sample(int number) {
    (void)number;
    if (!is_on()) return;
    if (current_task) append_stack(TASK_STACK, current_task);
    else append_stack(THREAD_STACK, (uint64_t)gettid());
}

long syscall(long number, ...) {
    static long (*real)(long, ...);
    if (!real) real = dlsym(RTLD_NEXT, "syscall");
    long arguments[6];
    va_list list;
    va_start(list, number);
    for (int n = 0; n < 6; ++n) arguments[n] = va_arg(list, long);
    va_end(list);
    if (number == SYS_futex && ((int)arguments[1] & FUTEX_CMD_MASK) == FUTEX_WAIT_BITSET && is_on()) {
        uintptr_t address = (uintptr_t)arguments[0], *known = &known_locks[(address * 0x9E3779B97F4A7C15) >> 48];
        if (__atomic_exchange_n(known, address, __ATOMIC_RELAXED) != address) append_stack(LOCK_STACK, address);
    }
    return real(number, arguments[0], arguments[1], arguments[2], arguments[3], arguments[4], arguments[5]);
}

static int find_program(struct dl_phdr_info *first, size_t size, void *unused) {
    (void)size, (void)unused;
    program = first->dlpi_addr;
    return 1;
}

static void replace_polls(void) {
    FILE *positions = fopen(getenv("BENCH_TASK_TABLES"), "r");
    uintptr_t position, page = (uintptr_t)getpagesize();
    while (positions && table_count < TABLES_MAX && fscanf(positions, "%lx", &position) == 1) {
        uintptr_t *vtable = (uintptr_t *)(program + position), id_offset = vtable[VTABLE_ID_OFFSET];
        if (id_offset > 4096 || id_offset >= vtable[VTABLE_TRAILER_OFFSET]) fail("the layout of Tokio's vtable has changed");
        if (mprotect((void *)((uintptr_t)vtable & -page), page, PROT_READ | PROT_WRITE)) fail("cannot change a vtable");
        tables[table_count++] = (struct table){vtable, (void (*)(void *))vtable[0]};
        vtable[0] = (uintptr_t)timed_poll;
    }
    if (!table_count) fail("no vtables are listed");
    fclose(positions);
}

__attribute__((constructor)) static void install(void) {
    unsetenv("LD_PRELOAD");
    dl_iterate_phdr(find_program, nullptr);
    replace_polls();
    char path[4096];
    snprintf(path, sizeof path, "%s/%d", getenv("BENCH_STAGE_LOGS"), getpid());
    int file = open(path, O_RDWR | O_CREAT | O_CLOEXEC, 0600);
    if (file < 0 || ftruncate(file, LOG_WORDS * sizeof *words)) fail("cannot create the log");
    void *mapped = mmap(nullptr, LOG_WORDS * sizeof *words, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0), *frame;
    if (mapped == MAP_FAILED) fail("cannot map the log");
    words = mapped;
    /* The first call loads a library, which a signal handler must not do. */
    backtrace(&frame, 1);
    struct sigaction action = {.sa_handler = on_sample, .sa_flags = SA_RESTART};
    struct itimerval timer = {{0, SAMPLE_INTERVAL_US}, {0, SAMPLE_INTERVAL_US}};
    if (sigaction(SIGPROF, &action, nullptr) || setitimer(ITIMER_PROF, &timer, nullptr)) fail("cannot start the profiling timer");
}
