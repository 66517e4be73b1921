"""Tests a rolling upgrade from the released version to this one, a downgrade, and another upgrade under load. Clients must
not get errors, and no step may begin safe mode."""

import json
import random
import re
import subprocess
import time

from confluent_kafka.admin import (
    AdminClient,
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
    NewPartitions,
    NewTopic,
    ResourceType,
)

from chaos.cluster import ROLES, ScenarioFailed, client_logger
from chaos.history import History
from chaos.load import Load
from chaos.scenarios import NODES, MinIsr, assert_unnoticed, check_history

SAFE_MODE_LEVEL = 10
SAFE_MODE = re.compile(r"^strom_controller_safe_mode(?:{.*})? (\d+)", re.MULTILINE)
# A broker logs these if its position in the metadata does not match that of the controllers.
FALSE_ALARMS = re.compile(r"the log directory is an old copy|the controllers lack")


def upgrade(context):
    """Upgrades all processes, starting with the controllers. Downgrades them, starting with the gateways, and upgrades them
    again in random order. Then raises the feature level step by step. From the last level, the cluster returns to the release
    with level 7 (`rollback.py`), and is upgraded once more."""
    from chaos import rollback

    rng, history = random.Random(context.seed), History()
    cluster = context.cluster(start=False)
    cluster.use(context.released)
    cluster.up()
    topic = context.topic("upgrade")
    cluster.create_topic(topic)
    load = Load(cluster, history, topic, context.run_id).start(java=True)
    load.wait_acked(200)
    time.sleep(3)  # wait until the group has formed
    watch, started = MinIsr(cluster, topic), time.monotonic()
    current, shuffled = cluster.binary, rng.sample(NODES, len(NODES))
    passes = [
        ("this version", cluster.binary, NODES),
        ("the released version", context.released, sorted(NODES, key=lambda node: list(ROLES)[::-1].index(node[0]))),
        ("this version", cluster.binary, shuffled),
    ]

    def restart(version, binary, nodes, older_level):
        """`older_level` is the highest feature level of the older processes."""
        cluster.use(binary)
        for role, n in nodes:
            context.log(f"{role}-{n} restarts with {version}")
            cluster.stop(role, n)
            cluster.restart(role, n)
            cluster.wait_in_sync(topic)
            administer(cluster)
            load.wait_acked(30)
            assert_no_false_alarm(cluster, older_level)
            if binary == current and (role, n) != nodes[-1] and raises_level_above(cluster, older_level):
                raise ScenarioFailed(f"the feature level was raised while older processes were running, after the upgrade of {role}-{n}")
        assert_unnoticed(load, watch)

    for version, binary, nodes in passes:
        restart(version, binary, nodes, context.released_level)
    supported = level(cluster)["supported_max"]
    for higher in range((level(cluster)["finalized"] or 1) + 1, supported + 1):
        set_level(context, cluster, higher)
        # This causes metadata records of the new feature level.
        cluster.stop("broker", higher % ROLES["broker"])
        cluster.restart("broker", higher % ROLES["broker"])
        cluster.wait_in_sync(topic)
        administer(cluster)
        load.wait_acked(30)
        assert_no_false_alarm(cluster, higher)
    rollback.go_back(context, cluster, restart, lambda level: set_level(context, cluster, level))
    set_level(context, cluster, supported)
    change_controllers(context, cluster)
    load.wait_acked(200)
    assert_no_false_alarm(cluster, supported)
    taken = time.monotonic() - started
    load.finish()
    watch.finish()
    figures = check_history(context, cluster, load, history, "upgrade")
    assert_unnoticed(load, watch)
    return {
        **figures, "java_acked": load.java_acked, "seconds": round(taken, 1), "restarts": sum(len(nodes) for *_, nodes in passes),
        "level": supported, "leaderless_polls": watch.leaderless, "longest_gap_s": round(load.longest_gap(), 3), "notices": dict(load.notices),
    }


def administer(cluster):
    """Sends administrative requests through each gateway. All of them must succeed with every mixture of versions."""
    for n in range(ROLES["gateway"]):
        admin = AdminClient({"bootstrap.servers": cluster.gateway_address(n), "logger": client_logger()})
        name = f"administered-{n}"
        resource = ConfigResource(ResourceType.TOPIC, name)
        change = ConfigEntry("segment.bytes", "2097152", incremental_operation=AlterConfigOpType.SET)
        altered = ConfigResource(ResourceType.TOPIC, name, incremental_configs=[change])
        steps = [
            lambda: admin.create_topics([NewTopic(name, 3, 3)], operation_timeout=20),
            lambda: admin.create_partitions([NewPartitions(name, 6)], operation_timeout=20),
            lambda: admin.incremental_alter_configs([altered]),
            lambda: admin.describe_configs([resource]),
            lambda: admin.delete_topics([name], operation_timeout=20),
        ]
        for number, step in enumerate(steps):
            try:
                answers = [future.result(30) for future in step().values()]
            except Exception as error:  # noqa: BLE001
                raise ScenarioFailed(f"administrative request {number + 1} through gateway {n} failed: {error}") from error
            if number == 3 and answers[0]["segment.bytes"].value != "2097152":
                raise ScenarioFailed(f"gateway {n} does not return the altered config: {answers[0]['segment.bytes']}")


def assert_no_false_alarm(cluster, highest_level):
    """Raises ScenarioFailed in safe mode, or if a disk was taken for an old copy. Only an operator ends safe mode, so a later
    call also finds one that began late."""
    for log in sorted((cluster.dir / "logs").glob("broker-*.log")):
        if alarm := FALSE_ALARMS.search(log.read_text(errors="replace")):
            raise ScenarioFailed(f"false alarm in {log}: {alarm[0]}")
    # Lower levels have no safe mode, and a downgrade is refused during it.
    if highest_level < SAFE_MODE_LEVEL:
        return
    nodes = [name.split("-") for name in cluster.pids()]
    metrics = "".join(cluster.get(role, int(n), "/metrics", 20) for role, n in nodes if role == "controller")
    if set(values := SAFE_MODE.findall(metrics)) != {"0"}:
        raise ScenarioFailed(f"safe mode must be off, but the controllers report strom_controller_safe_mode {values}")


def strom(cluster, *arguments):
    command = [str(cluster.binary), *map(str, arguments), "-b", cluster.bootstrap, "-o", "json"]
    return subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)


def strom_output(cluster, *arguments):
    """Runs a command that must succeed, and returns its output."""
    done = strom(cluster, *arguments)
    if done.returncode:
        raise ScenarioFailed(f"strom {' '.join(map(str, arguments))}: {done.stderr.strip()[-400:]}")
    return done.stdout


def level(cluster):
    features = json.loads(strom_output(cluster, "features", "describe"))["features"]
    return next(feature for feature in features if feature["name"] == "strom.version")


def raises_level_above(cluster, highest):
    """Tries to raise the feature level. The command also succeeds if there is no higher level."""
    return strom(cluster, "features", "upgrade").returncode == 0 and (level(cluster)["finalized"] or 1) > highest


def set_level(context, cluster, wanted):
    """Changes the feature level. Retries, because a stopped gateway stays registered for a few seconds."""
    change = "upgrade" if wanted > (level(cluster)["finalized"] or 1) else "downgrade"
    deadline = time.monotonic() + 30
    while True:
        try:
            strom_output(cluster, "features", change, "--feature", f"strom.version={wanted}")
            break
        except ScenarioFailed as trouble:
            if "not supported by gateway" not in str(trouble) or time.monotonic() > deadline:
                raise
            time.sleep(0.5)
    now = level(cluster)
    context.log(f"feature level changed: {now}")
    if now["finalized"] != wanted:
        raise ScenarioFailed(f"the feature level was not changed to {wanted}: {now}")


def change_controllers(context, cluster):
    """Adds the quorum members to the configuration, because the released version did not store them."""
    new = ROLES["controller"]
    context.log(f"controller-{new} joins, and controller-0 leaves")
    cluster.restart("controller", new)
    strom_output(cluster, "quorum", "add", 9000 + new)
    strom_output(cluster, "quorum", "remove", 9000)
    cluster.stop("controller", 0)
    administer(cluster)
