"""Installs and builds the clients of tests/compat. Each function raises Missing if that is not possible."""

import importlib.util
import os
import re
import shutil
import subprocess
import sys

from harness import ROOT, venvs
from harness.results import Missing

COMPAT = ROOT / "tests/compat"
JAVA_VERSION = 25
OLDER_KAFKA_VERSIONS = ("3.9.1", "2.8.2")


def install_packages(*options: str) -> None:
    """Installs Debian packages if they are missing and this runs as root. `require` reports those that are still missing."""
    subprocess.run([ROOT / "scripts/setup-clients", *options], stdin=subprocess.DEVNULL, check=False)


def require(program: str, package: str = "") -> None:
    if not shutil.which(program):
        raise Missing(f"{program} (apt-get install {package or program})")


def install_python_packages(requirements: str, venv: str = ".venv") -> str:
    """Installs the packages of a file in tests/compat/python. Returns the interpreter that has them."""
    return venvs.install(COMPAT / venv, (COMPAT / "python" / requirements).read_text().split())


def python_with_confluent() -> str:
    """Returns an interpreter that can import confluent_kafka."""
    try:
        return install_python_packages("requirements.txt")
    except Missing:
        if importlib.util.find_spec("confluent_kafka"):
            return sys.executable
        raise


def restart_with_confluent() -> None:
    venvs.restart_with(python_with_confluent())


def require_released_binary() -> None:
    if not os.environ.get("RELEASED_STROM_BIN"):
        raise Missing("RELEASED_STROM_BIN (scripts/upgrade-test --only-mirrors)")


def require_java() -> None:
    version = re.search(r"^javac (\d+)", subprocess.getoutput("javac -version"), re.MULTILINE)
    if not version or int(version[1]) < JAVA_VERSION:
        raise Missing(f"JDK {JAVA_VERSION} or later (openjdk={JAVA_VERSION} from conda-forge, or your distribution's package)")


def build_java(project: str = "java") -> None:
    """Compiles a folder of tests/compat and downloads its jars, unless its sources are unchanged."""
    install_packages("--java")
    require_java()
    require("mvn", "maven")
    folder = COMPAT / project
    stamp = folder / "target/built"
    sources = [folder / "pom.xml", *folder.glob("src/**/*.java"), *ROOT.glob("tests/chaos/java/*.java")]
    if not stamp.exists() or any(stamp.stat().st_mtime < source.stat().st_mtime for source in sources):
        print(f"setup: building the programs in {folder}, with jars from Maven Central", file=sys.stderr)
        # Maven keeps the jars of earlier versions, which would be on the class path too.
        shutil.rmtree(folder / "target/libs", ignore_errors=True)
        venvs.run_installer(f"the jars of {project}/ (Maven Central)", ["mvn", "-q", "-B", "package"], folder, bug="COMPILATION ERROR")
        stamp.touch()


def download_older_kafka() -> None:
    folder = COMPAT / "older_kafka"
    for version in OLDER_KAFKA_VERSIONS:
        stamp = folder / "target" / f"{version}.downloaded"
        if not stamp.exists():
            venvs.run_installer(f"Kafka {version} (Maven Central)", ["mvn", "-q", "-B", f"-Dkafka.version={version}", "package"], folder)
            stamp.touch()


def build_go() -> None:
    if not shutil.which("go"):
        raise Missing("Go 1.27 or later (https://go.dev/dl)")
    venvs.run_installer("the modules of go/", ["go", "build", "-o", "target/compat", "."], COMPAT / "go", bug="# strom/compat")


def install_node_modules() -> None:
    require("node", "nodejs")
    require("npm")
    stamp = COMPAT / "node/node_modules/.package-lock.json"
    if not stamp.exists() or stamp.stat().st_mtime < (COMPAT / "node/package-lock.json").stat().st_mtime:
        venvs.run_installer("the modules of node/ (npm)", ["npm", "ci", "--no-audit", "--no-fund"], COMPAT / "node")
