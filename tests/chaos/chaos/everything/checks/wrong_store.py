"""A node with a wrong prefix or folder changes nothing there."""

import re
from collections.abc import Iterable, Iterator

from chaos.everything.log_checker import Anomaly
from chaos.everything.run import TYPO, Check

# Brokers create these to find out whose store it is. In a folder, an unfinished upload ends with # and a number.
MARKER = re.compile(r"[^/]+/store/[0-9a-f-]{36}(#\d+)?|\.strom-folder#\d+")


def check_wrong_store(written: Iterable[str], deleted: Iterable[str]) -> Iterator[Anomaly]:
    """The names are relative to the wrong prefix or folder."""
    for name in written:
        if not MARKER.fullmatch(name):
            yield "wrong-store", f"a node has written {name} to a store that is not the cluster's"
    for name in deleted:
        yield "wrong-store", f"a node has deleted {name} from a store that is not the cluster's"


class WrongStore(Check):
    """Only one node at a time has the wrong address, so the cluster never changes to that store."""

    name, needs = "wrong-store", ("wrong-settings",)

    def configure(self) -> None:
        self.run.store.on_change = self.check_request

    def check_request(self, written: list[str], deleted: list[str]) -> None:
        def in_wrong_prefix(names: list[str]) -> list[str]:
            return [name.partition("/")[2] for name in names if name.partition("/")[0].endswith(TYPO)]

        self.run.report("safety", check_wrong_store(in_wrong_prefix(written), in_wrong_prefix(deleted)))

    def recovered(self) -> None:
        for folder in self.run.nodes.dir.glob(f"*{TYPO}"):
            files = sorted(str(path.relative_to(folder)) for path in folder.rglob("*") if path.is_file())
            self.run.report("safety", check_wrong_store(files, []))
