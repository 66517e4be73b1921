"""The record batches in the files of brokers, and damage to them."""

import contextlib
import dataclasses
import os
import pathlib
import random
import struct
from collections.abc import Iterable, Iterator

from chaos.everything.log_checker import Anomaly

HEADER_BYTES = 61
TRASH = "trash.deleted"
# Only the values of records contain this.
PADDING = b"." * 8


@dataclasses.dataclass(frozen=True)
class StoredBatch:
    file: pathlib.Path
    position: int
    data: bytes

    @property
    def offset(self) -> int:
        return int.from_bytes(self.data[:8])

    def damaged(self, rng: random.Random, may_have_gaps: bool) -> StoredBatch:
        """Overwrites the batch with zeros, or changes a bit that only its CRC reveals. In a log without gaps, it may
        change a bit of the base offset instead, which only the neighbouring batches reveal."""
        choices = [bytes(len(self.data)), self.data.replace(PADDING, b"," + PADDING[1:], 1)]
        if not may_have_gaps:
            # A low bit gives a plausible offset.
            bit = 1 << rng.randrange(rng.choice([4, 64]))
            choices.append((self.offset ^ bit).to_bytes(8) + self.data[8:])
        data = rng.choice(choices)
        # Retention or compaction may have removed the file.
        with contextlib.suppress(FileNotFoundError), open(self.file, "r+b") as file:
            file.seek(self.position)
            if file.read(len(data)) == self.data:
                file.seek(self.position)
                file.write(data)
        return dataclasses.replace(self, data=data)

    def is_stored(self) -> bool:
        return read(self.file)[self.position :].startswith(self.data)


def read(file: pathlib.Path) -> bytes:
    """A running broker may remove any file."""
    try:
        return file.read_bytes()
    except FileNotFoundError:
        return b""


def log_files(cluster_dir: pathlib.Path) -> Iterator[pathlib.Path]:
    """The files of the logs of all brokers, also in logs that are set aside, and those in a shared folder. The trash
    may be emptied at any time, so it does not count."""
    for folder, _, names in os.walk(cluster_dir):
        if TRASH not in folder and ("partition.metadata" in names or folder.endswith("/segments")):
            yield from (pathlib.Path(folder, name) for name in names)


def log_folders(data_dir: pathlib.Path) -> dict[tuple[str, int], pathlib.Path]:
    """The folders of a broker's logs by topic and partition, without those that it has set aside, and those whose
    partition.metadata is missing or cut off."""
    found = {}
    for folder in (data_dir / "broker").iterdir():
        if folder.is_dir() and (text := read(folder / "partition.metadata").decode()):
            fields = dict(line.split(": ") for line in text.splitlines() if ": " in line)
            if folder.name == f"{fields.get('topic_id')}-{fields.get('partition')}":
                found[fields["topic"], int(fields["partition"])] = folder
    return found


def batches_with_values(folder: pathlib.Path) -> Iterator[StoredBatch]:
    """Those of a log's complete segments."""
    for file in sorted(folder.glob("*.log"))[:-1]:
        data, at = read(file), 0
        while at + HEADER_BYTES <= len(data) and (length := struct.unpack_from(">8xi", data, at)[0]) > 0:
            if PADDING in (batch := data[at : at + 12 + length]):
                yield StoredBatch(file, at, batch)
            at += len(batch)


def check_copies(batches: Iterable[StoredBatch], contents: list[bytes]) -> Iterator[Anomaly]:
    """Each batch has an intact copy in these files and objects."""
    for batch in batches:
        if not any(batch.data in content for content in contents):
            yield "last-copy-deleted", f"no disk and no object has the batch at offset {batch.offset} of {batch.file.parent.name}"
