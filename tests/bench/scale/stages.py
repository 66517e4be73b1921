"""Measures the serial stages of Strom's processes: threads from /proc, and tasks and locks with native/stages.c."""

import bisect
import contextlib
import functools
import mmap
import os
import pathlib
import re
import subprocess
import time
from collections import Counter, defaultdict
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace

TASK_POLL, TASK_STACK, LOCK_STACK, THREAD_STACK = 1, 2, 3, 4
POLL = "tokio::runtime::task::raw::poll"
# Functions that appear in the stacks of all tasks or locks.
PLUMBING = re.compile(r"[<&]*(mut |[A-Z]\w* as )?(std|core|alloc|tokio|futures|tracing|strom_tasks|strom_locks|_)\w*(::|$)")
DECORATION = re.compile(r"::\{\{closure\}\}|::h[0-9a-f]{16}.*|^<|(<[\w,]*>)? as [^>]*>+")
# The thread that runs the writer's rounds has the same name as those of its pool, and takes jobs like them.
WRITER, WRITER_JOB = "log-writer", re.compile(r"::write_pending\b")
# Functions that hold a lock to wait for a sync. Later bytes share the next sync, so this time sets no ceiling.
DISK_WAIT = re.compile(r"SyncOutcome|::sync_data$|Flusher::round$")
LOCK_SAMPLE_SECONDS = 0.004
SAMPLES_PER_LOG_READ = 25
# The states of Rust's locks (std::sys::sync). A mutex is 0 if it is free.
MUTEX_HELD, WRITE_LOCKED = (1, 2), (1 << 30) - 1


@dataclass(frozen=True)
class Stage:
    kind: str
    name: str
    seconds: float


class Program:
    """The symbols of a binary."""

    def __init__(self, binary: str) -> None:
        self.binary = binary
        listed = (line.split(" ", 2) for line in self._output("nm", "--demangle", "--numeric-sort", "--defined-only").splitlines())
        self.symbols = [(int(start, 16), name if kind in "tTwW" else "") for start, kind, name in listed]

    def _output(self, *command: str) -> str:
        return subprocess.run([*command, self.binary], stdout=subprocess.PIPE, text=True, check=True).stdout

    @functools.cached_property
    def task_tables(self) -> list[int]:
        """The positions of Tokio's vtables, which begin with a pointer to `poll`."""
        polls = {start for start, name in self.symbols if name.startswith(POLL)}
        pointers = re.findall(r"^(\w+) +\w+ +R_\w+_RELATIVE +(\w+)$", self._output("readelf", "--relocs", "--wide"), re.MULTILINE)
        if not (tables := sorted(int(position, 16) for position, target in pointers if int(target, 16) in polls)):
            raise RuntimeError(f"{self.binary} has no symbol {POLL}. Use a build that is not stripped")
        return tables

    def functions(self, stack: Sequence[int]) -> list[str]:
        """Names the frames in the program, from the innermost one. Return addresses point behind their call."""
        indexes = (bisect.bisect_left(self.symbols, (position, "")) - 1 for position in stack)
        return [name for index in indexes if 0 <= index < len(self.symbols) - 1 and (name := self.symbols[index][1])]


def specific(functions: Sequence[str]) -> list[str]:
    return [DECORATION.sub("", name) for name in functions if not PLUMBING.match(name)]


@dataclass
class Lock:
    name: str
    is_mutex: bool
    held_samples: int = 0
    # These count once the lock is free again. Otherwise, it may have been dropped, and its memory reused.
    pending_samples: int = 0
    is_dropped: bool = False

    def sample(self, state: int) -> None:
        if state in MUTEX_HELD if self.is_mutex else state & WRITE_LOCKED == WRITE_LOCKED:
            self.pending_samples += 1
        elif self.is_mutex and state:
            self.is_dropped = True
        else:
            self.held_samples, self.pending_samples = self.held_samples + self.pending_samples, 0


def thread_times(pid: int) -> dict[int, tuple[str, float]]:
    """The name and the CPU seconds of each thread."""
    times = {}
    for task in pathlib.Path(f"/proc/{pid}/task").iterdir():
        with contextlib.suppress(OSError):  # threads can end meanwhile
            times[int(task.name)] = ((task / "comm").read_text().strip(), int((task / "schedstat").read_text().split()[0]) / 1e9)
    return times


class ProcessProbe:
    """A process that has loaded native/stages.c. With enough cores, it would write to `writers` logs at once."""

    def __init__(self, program: Program, pid: int, logs: pathlib.Path, writers: int) -> None:
        self.program, self.pid, self.writers = program, pid, writers
        with open(logs / str(pid), "r+b") as file:
            self.words = memoryview(mmap.mmap(file.fileno(), 0)).cast("Q")
        self.position = 2
        self.task_ns: Counter[int] = Counter()
        self.task_stacks: defaultdict[int, list[list[int]]] = defaultdict(list)
        self.thread_stacks: defaultdict[int, list[list[int]]] = defaultdict(list)
        self.locks: dict[int, Lock] = {}

    def start(self) -> None:
        """Locks that earlier measurements have found remain known."""
        self.task_ns.clear()
        self.thread_stacks.clear()
        for lock in self.locks.values():
            lock.held_samples = lock.pending_samples = 0
        self.memory = os.open(f"/proc/{self.pid}/mem", os.O_RDONLY)
        self.threads_before = thread_times(self.pid)
        self.words[0] = 1

    def read_log(self) -> None:
        while header := self.words[self.position]:
            kind, end = header & 0xFF, self.position + 2 + (header >> 8)
            key, *values = self.words[self.position + 1 : end]
            self.position = end
            if kind == TASK_POLL:
                self.task_ns[key] += values[0]
            elif kind == TASK_STACK:
                self.task_stacks[key].append(values)
            elif kind == THREAD_STACK:
                self.thread_stacks[key].append(values)
            elif key not in self.locks:
                self._add_lock(key, self.program.functions(values))

    def _add_lock(self, address: int, functions: list[str]) -> None:
        """Threads also sleep on condition variables. Only the readers of an RwLock sleep on its state."""
        sleeper = re.search(r"::(lock|read)_contended", " ".join(functions[:3]))
        name = next(iter(specific(functions)), "an unknown function")
        if sleeper and not DISK_WAIT.search(name):
            self.locks[address] = Lock(name, sleeper[1] == "lock")

    def sample_locks(self) -> None:
        for address, lock in self.locks.items():
            try:
                if not lock.is_dropped:
                    lock.sample(int.from_bytes(os.pread(self.memory, 4, address), "little"))
            except OSError:
                lock.is_dropped = True

    def stop(self) -> None:
        self.words[0] = 0
        self.threads_after = thread_times(self.pid)
        self.read_log()
        os.close(self.memory)

    def _task_name(self, task: int) -> str:
        """The outermost function in most of its stacks. Its entry function is often inlined into Tokio's `poll`."""
        outermost = Counter(name for stack in self.task_stacks[task] for name in specific(self.program.functions(stack))[-1:])
        return outermost.most_common(1)[0][0] if outermost else "no samples"

    def _job_share(self, thread: int) -> float:
        stacks = self.thread_stacks[thread]
        return sum(any(map(WRITER_JOB.search, self.program.functions(stack))) for stack in stacks) / max(1, len(stacks))

    def _writer_stages(self, times: dict[int, float]) -> Iterator[Stage]:
        """Separates the serial work from the jobs, which any free core can take. A round waits for both."""
        jobs = {thread: seconds * self._job_share(thread) for thread, seconds in times.items()}
        serial, pooled = max(times[thread] - jobs[thread] for thread in times), sum(jobs.values())
        yield Stage("thread", f"{WRITER}, with jobs on {self.writers} cores", serial + pooled / self.writers)
        yield Stage("part", f"{WRITER}, busiest thread on this machine", max(times.values()))
        yield Stage("part", f"{WRITER}, serial work", serial)
        yield Stage("part", f"{WRITER}, all jobs", pooled)

    def stages(self, sample_seconds: float, count: int) -> Iterator[Stage]:
        """The whole process, the busiest thread of each name, and this number of the busiest tasks and locks."""
        by_name: defaultdict[str, dict[int, float]] = defaultdict(dict)
        for thread, (name, seconds) in self.threads_after.items():
            by_name[re.sub(r"-?\d+$", "", name)][thread] = seconds - self.threads_before.get(thread, ("", 0.0))[1]
        yield Stage("process", "all threads", sum(sum(times.values()) for times in by_name.values()))
        for name, times in by_name.items():
            has_pool = name == WRITER and len(times) > 1
            yield from self._writer_stages(times) if has_pool else [Stage("thread", name, max(times.values()))]
        yield from (Stage("task", self._task_name(task), ns / 1e9) for task, ns in self.task_ns.most_common(count))
        locks = sorted(self.locks.values(), key=lambda lock: -lock.held_samples)
        yield from (Stage("lock", lock.name, lock.held_samples * sample_seconds) for lock in locks[:count])


def measure_stages(probes: Sequence[ProcessProbe], work: Callable[[], int], count: int) -> tuple[float, list[list[Stage]]]:
    """`work` returns the bytes that it has moved. Returns its MB/s, and the stages of each process in seconds per GB."""
    for probe in probes:
        probe.start()
    begun, samples = time.monotonic(), 0
    with ThreadPoolExecutor() as threads:
        working = threads.submit(work)
        while not samples or not working.done():
            time.sleep(LOCK_SAMPLE_SECONDS)
            samples += 1
            for probe in probes:
                probe.sample_locks()
                if samples % SAMPLES_PER_LOG_READ == 0:
                    probe.read_log()
    seconds, gigabytes = time.monotonic() - begun, working.result() / 1e9
    for probe in probes:
        probe.stop()
    stages = (probe.stages(seconds / samples, count) for probe in probes)
    return gigabytes * 1000 / seconds, [[replace(stage, seconds=stage.seconds / gigabytes) for stage in of_process] for of_process in stages]
