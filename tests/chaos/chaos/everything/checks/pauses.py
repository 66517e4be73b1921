"""Progress during a network fault: no client pauses for longer than the limit."""

import os

from chaos.cluster import wait_for
from chaos.everything import steady_clients
from chaos.everything.client import GROUP
from chaos.everything.ledger import Period, Topic
from chaos.everything.nodes import DEADLINE_S
from chaos.everything.outage import Outage
from chaos.everything.outage_checker import check_pauses, longest_pause
from chaos.everything.run import Check

# Each client chooses its gateway, so there are several of each kind.
PROTOCOLS = ["classic", "consumer"]
PARTITIONS = 3


class Pauses(Check):
    """The clients of other features rest at times, or use partitions that do not tolerate the loss of a broker."""

    name, needs = "steady-clients", ("network",)

    def start(self) -> None:
        run, names = self.run, set()
        topic = run.create(Topic("steady", PARTITIONS, {"segment.ms": "10000"}, is_shared=False))
        for number, protocol in enumerate(PROTOCOLS):
            producer, writer, group = f"steady-producer-{number}", f"steady-writer-{number}", f"steady-{protocol}-group"
            run.retry("configure a group", lambda: run.client.configure(GROUP, group, {"consumer.session.timeout.ms": "45000"}))
            config = {"group.protocol": protocol}
            run.spawn(self.name, lambda name=producer: steady_clients.produce(run, topic, name), run.stopping)
            run.spawn(self.name, steady_clients.SteadyTransactions(run, topic, writer).work, run.stopping)
            run.spawn(self.name, lambda name=group, config=config: steady_clients.consume(run, topic, name, config), run.stopping)
            names |= {writer, *(f"{name}/{partition}" for name in (producer, group) for partition in range(PARTITIONS))}
        wait_for("the steady clients work", lambda: names <= {name for _, name in list(run.ledger.successes)}, DEADLINE_S)

    def outage_ends(self, outage: Outage, period: Period) -> None:
        run = self.run
        pauses = {client: longest_pause(list(times), period) for client, times in list(run.ledger.successes.items())}
        by_kind = {kind: round(seconds, 1) for (kind, _), seconds in sorted(pauses.items(), key=lambda pair: pair[1])}
        run.log(f"network: longest pauses in {period.end - period.start:.0f} s: {by_kind}. Load average: {os.getloadavg()[0]:.1f}")
        for kind, seconds in by_kind.items():
            figure = f"pause_ms_max_{kind}"
            run.figures[figure] = max(run.figures[figure], round(seconds * 1000))
        for kind, text in check_pauses({name: seconds for (_, name), seconds in pauses.items()}, run.options.pause_limit_s):
            run.violation(f"outage.{kind}", f"while {outage}, {text}")
