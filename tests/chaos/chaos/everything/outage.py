"""Draws a network fault: the links that it affects, what happens to their packets, and the order of the repair."""

import dataclasses
import random
import time

from harness.network import Delivery, Treatment, reject
from harness.nodes import Node

# The processes of a cluster with their roles.
Roles = dict[Node, list[str]]
# The connections that the first process opens to the second one.
Direction = tuple[Node, Node]
# A path with a smaller MTU, whose ICMP messages are lost.
PACKET_BYTES_MAX = 1400


def name_of(node: Node) -> str:
    return f"{node[0]}-{node[1]}"


@dataclasses.dataclass
class Manner:
    text: str
    treatment: Treatment
    # No packet arrives.
    is_total: bool = False


@dataclasses.dataclass
class Outage:
    text: str
    directions: list[Direction]
    # A diagnosis must name one of these processes.
    suspects: list[Node]
    manner: Manner

    def __str__(self) -> str:
        return f"{self.text} ({self.manner.text})"

    def is_between_standbys(self, active: Node) -> bool:
        """Controllers that are not active send each other no requests."""
        return all(node[0] == "controller" and node != active for direction in self.directions for node in direction)

    def isolates(self, node: Node, peers: list[Node]) -> bool:
        """Whether this process can exchange nothing with these others."""
        both = {pair for peer in peers if peer != node for pair in ((node, peer), (peer, node))}
        return self.manner.is_total and both <= set(self.directions)


def delay(rng: random.Random) -> Manner:
    seconds = rng.choice([0.2, 0.5, 1.0, 2.0])
    return Manner(f"packets take {seconds} s", lambda packet: Delivery(packet, seconds))


def flapping(rng: random.Random) -> Manner:
    down, up, began = rng.choice([1, 2, 4, 7]), rng.choice([0.5, 1, 3]), time.monotonic()
    return Manner(
        f"down for {down} s and up for {up} s in turn",
        lambda packet: None if (time.monotonic() - began) % (down + up) < down else Delivery(packet),
    )


def draw_manner(rng: random.Random) -> Manner:
    manners = [
        Manner("packets are dropped", lambda _: None, is_total=True),
        Manner("packets are rejected", reject, is_total=True),
        Manner("large packets are dropped", lambda packet: None if len(packet) > PACKET_BYTES_MAX else Delivery(packet)),
        delay(rng), flapping(rng),
    ]
    return rng.choices(manners, [3, 3, 1, 1, 2])[0]


def draw(rng: random.Random, roles: Roles, active_controller: Node) -> Outage:
    """Only brokers and controllers accept connections from other processes."""
    servers = [node for node in roles if roles[node] != ["gateway"]]

    def process(*among: str) -> Node:
        role, is_active = rng.choice(among), rng.random() < 0.5
        chosen = rng.choice([node for node in roles if role in roles[node]])
        return active_controller if role == "controller" and is_active else chosen

    def between(some: list[Node], others: list[Node]) -> list[Direction]:
        pairs = [pair for one in some for other in others if other not in some for pair in ((one, other), (other, one))]
        return [pair for pair in pairs if pair[1] in servers]

    shape = rng.choices(["link", "listener", "role", "node", "zone", "slow"], [3, 1, 3, 2, 1, 1])[0]
    manner = delay(rng) if shape == "slow" else draw_manner(rng)
    node = process("controller", "broker", *([] if shape == "listener" else ["gateway"]))
    name, peer_roles = name_of(node), ["controller", "broker", *(["gateway"] if node in servers else [])]
    if shape == "link":
        while (peer := process(*peer_roles)) == node:
            pass
        directions = between([node], [peer])
        if rng.random() < 0.4:
            source, target = rng.choice(directions)
            return Outage(f"{name_of(source)} cannot call {name_of(target)}", [(source, target)], [node, peer], manner)
        return Outage(f"the link between {name} and {name_of(peer)} is faulty", directions, [node, peer], manner)
    if shape == "listener":
        return Outage(f"no process can call {name}", [(peer, node) for peer in roles if peer != node], [node], manner)
    if shape == "role":
        role = rng.choice(peer_roles)
        peers = [peer for peer in roles if role in roles[peer]]
        return Outage(f"{name} is cut off from the {role}s", between([node], peers), [node], manner)
    group = [peer for peer in roles if peer[1] == node[1]] if shape == "zone" else [node]
    text = f"{' + '.join(map(name_of, group))} is {'slow' if shape == 'slow' else 'isolated'}"
    return Outage(text, between(group, list(roles)), group, manner)


def repair_steps(rng: random.Random, outage: Outage) -> list[list[Direction]]:
    """All links at once, or one pair of processes after the other."""
    if rng.random() < 0.35:
        return [outage.directions]
    pairs = sorted({tuple(sorted(direction)) for direction in outage.directions})
    return [[each for each in outage.directions if tuple(sorted(each)) == pair] for pair in rng.sample(pairs, len(pairs))]
