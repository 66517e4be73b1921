"""Compares what a cluster reports and does with the settings that its operator intends."""

from collections.abc import Iterator, Mapping

from chaos.everything.ledger import Ledger
from chaos.everything.log_checker import Anomaly

# Each has one value in the whole cluster, even if the files of the nodes differ.
CLUSTER_SETTINGS = ("min.insync.replicas", "log.retention.ms", "strom.backup.retention.ms")


def check_reported(intended: Mapping[str, object], reported: Mapping[str, str | None]) -> Iterator[Anomaly]:
    for key, value in intended.items():
        if reported.get(key) != str(value):
            yield "wrong-setting", f"{key} is reported as {reported.get(key)} instead of {value}"


def check_min_in_sync(ledger: Ledger) -> Iterator[Anomaly]:
    """A lone broker acknowledges no record that needs two replicas. The source of a mirror has its own brokers."""
    for record in list(ledger.records.values()):
        needs_two = int(record.topic.config["min.insync.replicas"]) > 1 and not record.topic.is_mirrored
        if needs_two and any(record.sent_at in period and record.acked_at in period for period in ledger.lone_periods):
            yield "below-min-isr", f"record {record.id} of {record.topic.name} was acknowledged while only one broker was running"


def check_expiry(deleted: list[float], retention_s: float, moment: float) -> Iterator[Anomaly]:
    """`deleted` has the times of the restore points that were deleted before the moment."""
    for taken_at in deleted:
        if taken_at > moment - retention_s:
            yield "expired-early", f"a restore point was deleted after {moment - taken_at:.1f} s, with a retention of {retention_s:g} s"
