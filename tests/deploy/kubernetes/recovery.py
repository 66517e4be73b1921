"""Deletes the volumes of all controllers of a secured release under load, and recovers the cluster from the brokers."""

import json

from security import OTHER, RELEASE, TOPIC, USER, Security, kubectl, strom

from harness.waiting import Wait

CONTROLLERS = [f"{RELEASE}-controller-{n}" for n in range(3)]
CLAIMS = [f"data-{pod}" for pod in CONTROLLERS]
BROKER = f"{RELEASE}-broker-1"
ENTRIES_PER_TIMELINE = 10**12
OUTAGE_MAX = 300
# A command that fails raises AssertionError.
wait_for = Wait(120, every=2, tolerated=(AssertionError,))


def field(resource: str, path: str) -> str:
    return kubectl("get", resource, "-o", f"jsonpath={{{path}}}")


def wait_running(pod: str) -> None:
    """It cannot become ready before the recovery."""
    wait_for(f"{pod} runs", lambda: field(f"pod/{pod}", ".status.containerStatuses[0].state.running"))


def declarations() -> str:
    """All topics with their configs, users, ACLs and quotas."""
    return strom("apply", "--export")


def recover() -> bool:
    print(kubectl("exec", CONTROLLERS[0], "--", "strom", "cluster", "recover", "--yes"), flush=True)
    return json.loads(strom("quorum", "status", "-o", "json"))["high_watermark"] >= ENTRIES_PER_TIMELINE


class Recovery(Security):
    """Steps for ReleaseTest."""

    def __init__(self, options, helm, addresses):
        super().__init__(options, helm, addresses)
        # Writes wait until the recovery, but none may fail.
        self.ack_max = OUTAGE_MAX
        self.producer_config = {"message.timeout.ms": OUTAGE_MAX * 1000}
        self.steps = [self.install, self.lost_controllers, self.same_metadata, self.new_writes, self.all_records]

    def lost_controllers(self) -> None:
        # The chart cannot create this ACL again.
        strom("acl", "add", "--allow-principal", f"User:{OTHER}", "--producer", "--topic", "added-manually")
        wait_for("the new ACL is listed", lambda: "added-manually" in declarations())
        self.declared = declarations()
        volumes = {claim: field(f"pvc/{claim}", ".metadata.uid") for claim in CLAIMS}
        address = field(f"pod/{BROKER}", ".status.podIP")
        kubectl("delete", "pvc", *CLAIMS, "--wait=false")
        kubectl("delete", "pod", *CONTROLLERS, "--now")
        kubectl("delete", "pod", BROKER, "--now")
        for pod in (*CONTROLLERS, BROKER):
            wait_running(pod)
        for claim, uid in volumes.items():
            assert field(f"pvc/{claim}", ".metadata.uid") != uid, f"{claim} was not replaced"
        assert field(f"pod/{BROKER}", ".status.podIP") != address, f"{BROKER} has kept its address"
        # The cluster's DNS returns the old addresses of the controllers for up to 30 seconds.
        wait_for("strom cluster recover begins a new timeline", recover)
        wait_for("all controllers are voters", lambda: self.voters() == {9000, 9001, 9002})
        self.wait_updated()

    def same_metadata(self) -> None:
        """New gateways have only the recovered metadata."""
        kubectl("delete", "pod", "-l", "app.kubernetes.io/component=gateway")
        self.wait_updated()
        recovered = declarations()
        assert recovered == self.declared, f"before:\n{self.declared}\nafter:\n{recovered}"
        for user, may_see in ((USER, True), (OTHER, False)):
            topics = self.topics(self.create_client_files(user))
            assert topics is not None, f"{user} cannot log in"
            assert (TOPIC in topics) == may_see, f"{user} sees {topics}"

    def new_writes(self) -> None:
        """After safe mode, a new client creates a topic, and writes and reads a record."""
        strom("cluster", "safe-mode", "off", "--yes")
        self.inside()

    def all_records(self) -> None:
        self.end_load()
        self.check_records()
