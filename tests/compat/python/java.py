"""Runs Java programs with the jars of Kafka and Flink, which tests/compat/run downloads to java/ and flink/."""

import os
import signal
import subprocess
import threading
import time

from checks import expect

from harness.results import Missing
from harness.tools import COMPAT

# Small heaps and only the C1 compiler, because these programs run for a few seconds.
OPTIONS = ["-Xmx384m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Xshare:auto"]


def command(main_class, *arguments, client="", project="java", options=()):
    """Returns the command line of a program. `client` names a folder in target with another version of Kafka's client."""
    target = COMPAT / project / "target"
    if not (target / "libs").is_dir():
        raise Missing(f"the jars of {project}/. tests/compat/run downloads them if Java and Maven are installed")
    folders = [target / "classes", *([target / client / "*"] if client else []), target / "libs" / "*"]
    classpath = os.pathsep.join(map(str, folders))
    return ["java", *OPTIONS, *options, "-cp", classpath, main_class, *map(str, arguments)]


def run(main_class, *arguments, text="", seconds=60, good=True, merge=False, project="java"):
    """Runs a program and returns its output. `good` sets whether it must succeed. With None, any exit code is accepted."""
    process = subprocess.Popen(
        command(main_class, *arguments, project=project), stdin=subprocess.PIPE, stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT if merge else subprocess.PIPE, text=True, start_new_session=True,
    )
    try:
        out, err = process.communicate(text, timeout=seconds)
    except subprocess.TimeoutExpired:
        os.killpg(process.pid, signal.SIGKILL)
        out, err = process.communicate()
        name = main_class.rsplit(".", 1)[-1]
        raise AssertionError(f"{name} was not finished after {seconds} s. It printed {(out + (err or ''))[-300:]}") from None
    if good is not None:
        shown = (out + (err or ""))[-500:].strip()
        expect((process.returncode == 0) == good, f"{main_class.rsplit('.', 1)[-1]} exited with {process.returncode}: {shown}")
    return out


class Program:
    """A program that runs until it is stopped or killed, and can be restarted. `lines` contains its output."""

    def __init__(self, main_class, *arguments, **more):
        self.command = command(main_class, *arguments, **more)
        self.lines = []
        self.process = None
        self.start()

    def start(self):
        self.process = subprocess.Popen(
            self.command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, text=True, start_new_session=True
        )
        threading.Thread(target=self._follow, args=(self.process,), daemon=True).start()

    def _follow(self, process):
        for line in process.stdout:
            self.lines.append(line.rstrip("\n"))

    def kill(self):
        self.process.kill()
        self.process.wait()

    def stop(self, seconds=30):
        """Stops the program with SIGTERM."""
        self.process.terminate()
        try:
            self.process.wait(seconds)
        except subprocess.TimeoutExpired:
            self.kill()
            raise AssertionError(f"a program did not exit within {seconds} s of SIGTERM") from None


class Tools:
    """One Java process that runs Kafka's tools one after the other (java/…/Tools.java)."""

    SEPARATOR, LINE_FEED, END = "\x1f", "\x1e", "\x04"

    def __init__(self, *options):
        self.options = options
        self.process = None
        self.lock = threading.Lock()

    def _start(self):
        line = command("compat.Tools", options=self.options)
        pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
        self.process = subprocess.Popen(line, text=True, start_new_session=True, **pipes)

    def _until_end(self, stream, lines):
        """Reads one output of a tool. The last item of `lines` is the exit code."""
        for line in stream:
            if self.END in line:
                before, _, code = line.partition(self.END)
                lines += [before, int(code)]
                return
            lines.append(line)

    def run(self, main_class, *arguments, text="", seconds=60, good=True, merge=False):
        """Like the function `run` above."""
        name = main_class.rsplit(".", 1)[-1]
        with self.lock:
            if self.process is None or self.process.poll() is not None:
                self._start()
            line = self.SEPARATOR.join([main_class, text, *map(str, arguments)])
            self.process.stdin.write(line.replace("\n", self.LINE_FEED) + "\n")
            self.process.stdin.flush()
            outputs = [(self.process.stdout, []), (self.process.stderr, [])]
            readers = [threading.Thread(target=self._until_end, args=output, daemon=True) for output in outputs]
            for reader in readers:
                reader.start()
            deadline = time.monotonic() + seconds
            for reader in readers:
                reader.join(max(0, deadline - time.monotonic()))
            if any(reader.is_alive() for reader in readers):
                self.close()
                raise AssertionError(f"{name} was not finished after {seconds} s. It printed {outputs}"[-600:])
        (_, out), (_, err) = outputs
        expect(out and isinstance(out[-1], int), f"{name} terminated the Java process: {err}")
        code, out, err = out[-1], "".join(out[:-1]), "".join(err[:-1])
        if good is not None:
            expect((code == 0) == good, f"{name} exited with {code}: {(out + err)[-500:].strip()}")
        return out + err if merge else out

    def close(self):
        if self.process:
            self.process.kill()
            self.process.wait()
