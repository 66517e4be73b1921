"""Compares the answers of the schema registry with the changes that clients requested. A schema is known by its number."""

import dataclasses
import time
from collections import defaultdict
from collections.abc import Iterable, Iterator

from chaos.everything.client import Log
from chaos.everything.ledger import NEVER
from chaos.everything.log_checker import Anomaly

# The key and the value of a record in the registry's topic.
RECORD_BYTES_MAX = 1000
# Compaction skips the active segment, which has the changes of about a second.
SUPERSEDED_RECORDS_MAX = 60


def context_of(subject: str) -> str:
    """`:.x:` for `:.x:orders`, and an empty string for the default context."""
    return subject[: subject.rfind(":") + 1]


@dataclasses.dataclass(frozen=True)
class Version:
    subject: str
    schema: int
    id: int
    is_soft_deleted: bool = False
    # The subject that it refers to.
    reference: str | None = None

    def __str__(self) -> str:
        return f"schema {self.schema} with id {self.id} in {self.subject}"


@dataclasses.dataclass(kw_only=True)
class Request:
    sent_at: float = dataclasses.field(default_factory=time.time)
    acked_at: float = NEVER
    # The answer guarantees that nothing was written.
    is_refused: bool = False


@dataclasses.dataclass
class Registration(Request):
    subject: str
    schema: int
    id: int = -1

    @property
    def version(self) -> Version:
        return Version(self.subject, self.schema, self.id)


@dataclasses.dataclass
class Deletion(Request):
    """It deletes all versions of the subject."""

    subject: str
    is_permanent: bool


@dataclasses.dataclass
class Read:
    """A request for a version whose registration was acknowledged before. `found` is None after a 404."""

    wanted: Version
    found: Version | None
    request: str
    answered_at: float = dataclasses.field(default_factory=time.time)


@dataclasses.dataclass
class SchemaHistory:
    registrations: list[Registration] = dataclasses.field(default_factory=list)
    deletions: list[Deletion] = dataclasses.field(default_factory=list)
    reads: list[Read] = dataclasses.field(default_factory=list)

    def acknowledged(self, moment: float = NEVER) -> list[Version]:
        return list(dict.fromkeys(each.version for each in list(self.registrations) if each.acked_at < moment))

    def attempts(self, version: Version, moment: float) -> list[Registration]:
        """The requests that may have stored the version before the moment."""
        same = [each for each in self.registrations if (each.subject, each.schema) == (version.subject, version.schema)]
        return [each for each in same if not each.is_refused and each.sent_at < moment]

    def _deletions(self, version: Version, is_permanent: bool) -> list[Deletion]:
        same = [each for each in self.deletions if (each.subject, each.is_permanent) == (version.subject, is_permanent)]
        return [each for each in same if not each.is_refused]

    def may_be_deleted(self, version: Version, moment: float, is_permanent: bool = True) -> bool:
        """A gateway without a leader answers a repeated registration from memory, so only the first one counts."""
        first = min((each.sent_at for each in self.attempts(version, moment)), default=NEVER)
        return any(each.sent_at < moment and each.acked_at > first for each in self._deletions(version, is_permanent))

    def must_be_deleted(self, version: Version, moment: float, is_permanent: bool = True) -> bool:
        last = max((each.acked_at for each in self.attempts(version, moment)), default=NEVER)
        return any(last < each.sent_at and each.acked_at < moment for each in self._deletions(version, is_permanent))


def check_ids(history: SchemaHistory, others: Iterable[Version] = ()) -> Iterator[Anomaly]:
    """No id has two schemas. `others` are further answers of this cluster, and those of one restored cluster."""
    first: dict[tuple[str, int], Version] = {}
    for version in dict.fromkeys([*history.acknowledged(), *(read.found for read in history.reads if read.found), *others]):
        if (known := first.setdefault((context_of(version.subject), version.id), version)).schema != version.schema:
            yield "id-reused", f"{version} has the id of {known}"


def check_answers(history: SchemaHistory) -> Iterator[Anomaly]:
    """A version can be read and keeps its id, unless a client may have deleted it permanently."""
    for read in history.reads:
        if read.found != read.wanted and not history.may_be_deleted(read.wanted, read.answered_at):
            yield "schema-lost", f"{read.wanted} was acknowledged, but {read.request} returned {read.found or 404}"
    first: dict[tuple[str, int], Version] = {}
    for version in history.acknowledged():
        known = first.setdefault((version.subject, version.schema), version)
        if known != version and not history.may_be_deleted(version, NEVER):
            yield "id-changed", f"{known} was registered again, and got the id {version.id}"


def check_versions(history: SchemaHistory, listed: list[Version], moment: float, is_outdated: bool = False) -> Iterator[Anomaly]:
    """`listed` has all versions at the moment. An outdated topic had no leader at the restore point, so it may lack its
    last records."""
    for version in listed:
        if not history.attempts(version, moment):
            yield "schema-invented", f"{version} exists, but its registration was refused or was sent later"
        if version.reference and all(other.subject != version.reference for other in listed):
            yield "reference-lost", f"{version} refers to {version.reference}, which does not exist"
    if is_outdated:
        return
    stored = {Version(version.subject, version.schema, version.id) for version in listed}
    live = {version for version in listed if not version.is_soft_deleted}
    live_ids = {(version.subject, version.id) for version in live}
    for version in history.acknowledged(moment):
        if history.may_be_deleted(version, moment):
            continue
        if version not in stored:
            yield "schema-lost", f"{version} was acknowledged, but is missing"
        elif (version.subject, version.id) not in live_ids and not history.may_be_deleted(version, moment, False):
            yield "schema-lost", f"{version} is soft-deleted, but no client deleted it"
    for version in listed:
        if history.must_be_deleted(version, moment):
            yield "deleted-schema-returned", f"{version} exists after its permanent deletion"
        elif version in live and history.must_be_deleted(version, moment, False):
            yield "deleted-schema-returned", f"{version} is live after its soft deletion"


def check_records(log: Log, valid: dict[int, Version], listed: list[Version] | None) -> Iterator[Anomaly]:
    """`valid` has the version of each valid record. `listed` is None if the registry may lack schemas."""
    for entry in log.entries:
        if entry.id not in valid:
            yield "invalid-record", f"the invalid record {entry.id} is at offset {entry.offset}: {entry.value!r}"
        elif listed is not None and valid[entry.id] not in listed:
            yield "record-without-schema", f"record {entry.id} at offset {entry.offset} needs {valid[entry.id]}"


def check_growth(history: SchemaHistory, log: Log) -> Iterator[Anomaly]:
    """A change writes two records, and each version may get a tombstone. A repeated registration writes nothing."""
    deletions = [each for each in history.deletions if not each.is_refused]
    deleted = {each.subject for each in deletions}
    attempts: defaultdict[tuple[str, int], int] = defaultdict(int)
    for each in history.registrations:
        attempts[each.subject, each.schema] += not each.is_refused
    versions = sum(count if subject in deleted else min(count, 1) for (subject, _), count in attempts.items())
    if log.end > (limit := 3 * versions + 2 * len(deletions) + 2):
        yield "schema-topic", f"{log.end} records for {versions} versions and {len(deletions)} deletions, and the limit is {limit}"
    if (size := max((len(entry.key or b"") + len(entry.value or b"") for entry in log.entries), default=0)) > RECORD_BYTES_MAX:
        yield "schema-topic", f"a record has {size} bytes"


def check_compaction(log: Log) -> Iterator[Anomaly]:
    if (superseded := len(log.entries) - len({entry.key for entry in log.entries})) > SUPERSEDED_RECORDS_MAX:
        yield "schema-topic", f"{superseded} of {len(log.entries)} records have a later one with the same key"
