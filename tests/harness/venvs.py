"""Installs Python packages into virtual environments, and restarts programs in them."""

import fcntl
import os
import pathlib
import subprocess
import sys

from harness.results import Missing


def install(venv: pathlib.Path, packages: list[str]) -> str:
    """Creates the environment and installs the packages, unless it has them. Returns its interpreter. An
    environment of another version of Python is replaced."""
    python, stamp = venv / "bin/python", venv / "installed.txt"
    venv.mkdir(parents=True, exist_ok=True)
    lock = os.open(venv, os.O_RDONLY)
    try:
        # Suites that share an environment may start at the same time.
        fcntl.flock(lock, fcntl.LOCK_EX)
        own_packages = venv / f"lib/python{sys.version_info.major}.{sys.version_info.minor}"
        if not (python.exists() and (venv / "bin/pip").exists() and own_packages.exists()):
            run_installer(f"a virtual environment in {venv}", [sys.executable, "-m", "venv", "--clear", venv])
        installed = stamp.read_text().split() if stamp.exists() else []
        if not set(packages) <= set(installed):
            print(f"setup: installing {' '.join(packages)} into {venv}", file=sys.stderr)
            run_installer(f"{' '.join(packages)} (PyPI)", [python, "-m", "pip", "install", "--quiet", "--disable-pip-version-check", *packages])
            # Other versions of these packages are gone.
            names = tuple(f"{package.partition('==')[0]}==" for package in packages)
            stamp.write_text("\n".join([*(old for old in installed if not old.startswith(names)), *packages]))
    finally:
        os.close(lock)
    return str(python)


def run_installer(what: str, command: list[str | pathlib.Path], cwd: pathlib.Path | None = None, bug: str = "") -> None:
    """Raises Missing if the command fails. If its output contains `bug`, our own sources are wrong, and the program ends."""
    done = subprocess.run(command, cwd=cwd, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=900)
    if done.returncode:
        text = (done.stdout + done.stderr).strip()
        if bug and bug in text:
            sys.exit(f"cannot compile {what}:\n{text}")
        # Maven starts with the cause, and other programs end with it.
        raise Missing(f"{what}: {(text.splitlines() or [''])[0 if command[0] == 'mvn' else -1][:300]}")


def restart_with(python: str) -> None:
    """Restarts this program with another interpreter. Returns only if it already runs with that one."""
    if sys.executable != python:
        os.execv(python, [python, *sys.argv])
