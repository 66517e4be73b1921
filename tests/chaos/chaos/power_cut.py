"""Simulates a power failure: files keep the data that was synced, which harness/shim/synced.c has recorded, and a random part
of the other pages."""

import os
import pathlib
import struct

from harness import ROOT
from harness.nodes import compile_c

PAGE = 4096
SHIM = ROOT / "tests/harness/shim/synced.c"


def wrapper(cluster):
    """Builds the shim, and a script that preloads it into the binary. For each data directory, the shim writes a file with
    the synced lengths."""
    library = cluster.dir / "synced.so"
    compile_c(SHIM, library)
    script = cluster.dir / "strom-recorded"
    script.write_text(
        "#!/usr/bin/env bash\n"
        "arguments=(\"$@\")\n"
        "while (($#)); do\n"
        "  if [[ $1 == --data-dir ]]; then\n"
        "    export CHAOS_SYNC_ROOT=$2 CHAOS_SYNC_LOG=$2.synced\n"
        "    [[ ${arguments[0]} != broker ]] || export CHAOS_SYNC_DELAY_US=15000\n"
        f"    LD_PRELOAD={library} exec {cluster.binary} \"${{arguments[@]}}\"\n"
        "  fi\n"
        "  shift\n"
        "done\n"
        f"exec {cluster.binary} \"${{arguments[@]}}\"\n"
    )
    script.chmod(0o755)
    return script


def synced_lengths(record):
    """Returns {inode: the greatest length that is known to be on the disk}."""
    data, found = record.read_bytes(), {}
    for inode, length in struct.iter_unpack("<QQ", data[: len(data) // 16 * 16]):
        found[inode] = max(length, found.get(inode, 0))
    return found


def count_as_synced(data_dir):
    """Records the current lengths of all files."""
    files = [path.stat() for path in data_dir.rglob("*") if path.is_file()]
    pathlib.Path(f"{data_dir}.synced").write_bytes(b"".join(struct.pack("<QQ", facts.st_ino, facts.st_size) for facts in files))


def lose_pages(path, synced, length, rng):
    """Pages may reach the disk in any order, so a random half of the pages above the synced length stays empty."""
    with open(path, "r+b") as file:
        for page in range(synced // PAGE, -(-length // PAGE)):
            if rng.random() < 0.5:
                start = max(synced, page * PAGE)
                file.seek(start)
                file.write(bytes(min((page + 1) * PAGE, length) - start))


def cut(cluster, rng):
    """Truncates every append-only file (segments, and write-ahead logs of controllers) to a random length in [synced,
    size]. One third of the files keep their remaining unsynced bytes. In another third, these bytes become garbage. The
    last third lose random pages of them. The result counts as synced in the next round. Returns counts of the changes. With
    CHAOS_CUT_SYNCED=1, brokers also lose synced bytes, which the checker must detect."""
    counts = ("files", "unsynced_files", "unsynced_bytes", "cut_bytes", "broker_cut_bytes", "garbage_files", "holed_files")
    done = dict.fromkeys(counts, 0)
    for record in sorted(cluster.dir.glob("*.synced")):
        data_dir, synced = pathlib.Path(str(record)[: -len(".synced")]), synced_lengths(record)
        is_broker = data_dir.name.startswith("broker")
        for path in sorted([*data_dir.rglob("*.log"), *data_dir.rglob("*.trashed")]):
            facts = path.stat()
            low = min(synced.get(facts.st_ino, 0), facts.st_size)
            if os.environ.get("CHAOS_CUT_SYNCED") and is_broker:
                low = low * 2 // 3
            done["files"] += 1
            if low == facts.st_size:
                continue
            length = rng.randint(low, facts.st_size)
            done["unsynced_files"] += 1
            done["unsynced_bytes"] += facts.st_size - low
            done["cut_bytes"] += facts.st_size - length
            done["broker_cut_bytes"] += facts.st_size - length if is_broker else 0
            os.truncate(path, length)
            unsynced_data = rng.choice(("whole", "garbage", "holes")) if length > low else "whole"
            if unsynced_data == "garbage":
                with open(path, "r+b") as file:
                    file.seek(low)
                    file.write(rng.randbytes(length - low))
                done["garbage_files"] += 1
            elif unsynced_data == "holes":
                lose_pages(path, low, length, rng)
                done["holed_files"] += 1
        count_as_synced(data_dir)
    if done["files"] == 0:
        raise RuntimeError("no append-only file found: the layout of data directories has changed")
    return done
