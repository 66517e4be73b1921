"""Links between the processes that drop, reject or delay packets. Clients always reach all gateways."""

import contextlib
import time

from chaos.cluster import wait_for
from chaos.everything.ledger import Period
from chaos.everything.nodes import DEADLINE_S
from chaos.everything.outage import Direction, Outage, draw, repair_steps
from chaos.everything.run import Fault
from harness.network import Link

SECONDS_MIN = 20
# The time after a repair in which processes may still have old metadata.
AFTERMATH_S = 5


class NetworkFaults(Fault):
    name, lane, probability = "network", "network", 0.4

    def configure(self) -> None:
        # Clients must continue in time with the default timeouts.
        for key in ("strom.broker.session.timeout.ms", "replica.lag.time.max.ms"):
            del self.run.nodes.settings[key]

    def is_due(self) -> bool:
        return self.run.figures["network_faults"] < self.run.options.network_faults

    def inject(self) -> None:
        """Each fault begins in a healthy cluster. The other lanes wait until then, or until its end."""
        run, rng = self.run, self.run.random(f"network-{self.run.figures['network_faults']}")
        other_lanes = [lock for lane, lock in run.lanes.items() if lane != self.lane]
        is_alone = rng.random() < 0.6 or not other_lanes or not run.figures["network_faults"]
        try:
            with contextlib.ExitStack() as waiting_lanes:
                for lock in other_lanes:
                    waiting_lanes.enter_context(lock)
                self.wait_until_healthy()
                for check in run.checks if is_alone else []:
                    check.outage_is_due()
                active = wait_for("a controller is active", run.nodes.active_controller, DEADLINE_S)
                run.outage = outage = draw(rng, {node: run.nodes.roles(node) for node in run.nodes.all}, active)
                run.log(f"network: {outage}, {'alone' if is_alone else 'with other faults'}. {active[0]}-{active[1]} is active")
                if not is_alone:
                    waiting_lanes.close()
                with run.hitting(str(outage), outage.suspects) as self.impact:
                    self.impact.stops_processes = False
                    self.disturb(outage, is_alone, outage.is_between_standbys(active), repair_steps(rng, outage))
                time.sleep(AFTERMATH_S)
        finally:
            run.outage = None
            run.figures["network_faults"] += 1

    def wait_until_healthy(self) -> None:
        run = self.run
        run.wait_in_sync()
        since = time.time()

        def are_clients_working() -> bool:
            if waiting := [client for client, times in list(run.ledger.successes.items()) if times[-1] < since]:
                raise RuntimeError(waiting)
            return True

        wait_for("all clients work without a fault", are_clients_working, DEADLINE_S)

    def links(self, directions: list[Direction]) -> list[Link]:
        return [self.run.nodes.link(*direction) for direction in directions]

    def disturb(self, outage: Outage, is_alone: bool, is_unused: bool, steps: list[list[Direction]]) -> None:
        run, network, limit_s = self.run, self.run.options.network, self.run.options.pause_limit_s
        checks, packets_before = run.checks if is_alone else [], network.disturbed_packets
        network.disturb(self.links(outage.directions), outage.manner.treatment)
        try:
            period = Period(end=time.time() + max(SECONDS_MIN, 2 * limit_s) + self.rng.uniform(0, 4))
            time.sleep(limit_s)
            while time.time() < period.end:
                # Some links are idle. An unused one may still carry the keep-alives of an old connection.
                for check in checks if network.disturbed_packets > packets_before else []:
                    if not is_unused:
                        check.fault_lasts(self.impact)
                    check.outage_lasts(outage)
                time.sleep(1)
            period.end = time.time()
            for check in checks:
                check.outage_ends(outage, period)
        finally:
            run.log(f"network: {network.disturbed_packets - packets_before} packets were disturbed. Steps of the repair: {len(steps)}")
            for step in steps:
                network.repair(self.links(step))
                time.sleep(self.rng.uniform(0, min(4, 16 / len(steps))))
