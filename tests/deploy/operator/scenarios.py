"""What people do with KafkaTopic and KafkaUser resources. The tests share one cluster, and each one uses its own names."""

from release import CHART, CLUSTER, HOME, NAMESPACE, RESTORE_TIME, TOPIC, USER, VALUES, path
from servers import run_job

from harness.sandbox import Node, wait_for

ALL = []
SCRAM = {"authentication": {"type": "scram-sha-512"}}
SOURCE_LABEL = {"operator.strom/password-source": "true"}
FREQUENT_RESYNCS = "--resync-interval=200ms"
DEFINITIONS = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"


def test(function):
    ALL.append(function)
    return function


def allow(topic, *operations):
    return {"authorization": {"type": "simple", "acls": [{"resource": {"type": "topic", "name": topic}, "operations": operations}]}}


def password_from(secret, key):
    return {"authentication": {"type": "scram-sha-512", "password": {"valueFrom": {"secretKeyRef": {"name": secret, "key": key}}}}}


@test
def kubernetes_accepts_the_chart(release):
    """The installation has created all objects except those of hooks."""
    assert f"strom.restore.time={RESTORE_TIME}" in release.settings("broker")
    hooks = release.helm("get", "hooks", "strom")
    accepted = release.processes.run("kubectl", "create", "-n", HOME, "--dry-run=server", "-f", "-", text=keep_jobs(hooks)).stdout
    assert "job.batch/strom-access created" in accepted, accepted


def keep_jobs(manifests):
    """A pod needs the default service account, which a controller that does not run here would create."""
    return "---".join(manifest for manifest in manifests.split("---") if "\nkind: Job\n" in manifest)


@test
def the_service_account_has_no_other_rights(release):
    secrets = f"/api/v1/namespaces/{NAMESPACE}/secrets"
    for method, where in [("GET", secrets), ("GET", f"/api/v1/namespaces/{HOME}/secrets/strom-passwords"),
                          ("DELETE", path(TOPIC, "any")), ("GET", f"/api/v1/namespaces/{HOME}"), ("GET", DEFINITIONS)]:
        assert release.kubernetes.send(method, where, token=release.token)[0] == 403, (method, where)


@test
def topics_are_created_changed_and_deleted(release):
    config = {"retention.ms": 604800000, "segment.bytes": "1073741824", "cleanup.policy": ["compact", "delete"],
              "min.cleanable.dirty.ratio": 0.25, "preallocate": False, "retention.bytes": 1e12, "segment.ms": None}
    release.create(TOPIC, "orders", {"partitions": 2, "replicas": 1, "config": config}, version="v1beta2")
    status, topic = release.status(TOPIC, "orders"), release.topics()["orders"]
    assert (status["topicName"], status["topicId"], topic["partitions"]) == ("orders", topic["id"], 2), (status, topic)
    has = {key: str(value).lower() for key, value in release.configs("orders").items()}
    assert has == {"retention.ms": "604800000", "segment.bytes": "1073741824", "cleanup.policy": "compact,delete",
                   "min.cleanable.dirty.ratio": "0.25", "preallocate": "false", "retention.bytes": "1000000000000"}, has
    release.change(TOPIC, "orders", {"partitions": 3, "config": dict.fromkeys(config) | {"retention.ms": "1d"}})
    assert release.status(TOPIC, "orders")["conditions"] == status["conditions"]
    assert (release.topics()["orders"]["partitions"], list(release.configs("orders"))) == (3, ["retention.ms"])
    shown = release.processes.run("kubectl", "get", "kt", "orders", "-n", NAMESPACE, "--no-headers").stdout
    assert shown.split() == ["orders", CLUSTER, "3", "1", "True"], shown
    for change, cause in [({"partitions": 1}, "cannot be reduced"), ({"partitions": 3, "replicas": 2}, "1 replicas"),
                          ({"replicas": 1, "topicName": "other"}, "cannot be renamed")]:
        release.change(TOPIC, "orders", change)
        assert cause in release.failure(TOPIC, "orders", "NotSupported")
    release.node.run("topic", "create", "other")
    release.delete(TOPIC, "orders")
    assert {"orders", "other"} & set(release.topics()) == {"other"}


@test
def one_of_two_resources_manages_a_topic(release):
    release.create(TOPIC, "second-name", {"topicName": "Shared_Topic", "partitions": 1})
    release.status(TOPIC, "second-name")
    for name in ("a-copy", "b-copy"):
        release.create(TOPIC, name, {"topicName": "Shared_Topic", "partitions": 2})
        assert "KafkaTopic second-name" in release.failure(TOPIC, name, "ResourceConflict")
    before = release.topics()["Shared_Topic"]
    release.delete(TOPIC, "b-copy", "second-name")
    assert release.status(TOPIC, "a-copy")["topicId"] == before["id"]
    assert (before["partitions"], release.topics()["Shared_Topic"]["partitions"]) == (1, 2)


@test
def bad_resources_do_not_block_others(release):
    deep = 1
    for _ in range(300):
        deep = {"a": deep}
    release.node.run("topic", "create", "existing", "--partitions=3")
    release.create_secret("database", {"url": "postgres://db"})
    bad = [(TOPIC, "zero", {"partitions": 0}, "InvalidResource", "spec.partitions: expected a number of at least 1"),
           (TOPIC, "typo", {"partition": 1}, "InvalidResource", "did you mean partitions?"),
           (TOPIC, "deep", {"config": {"retention.ms": deep}}, "InvalidResource", "spec.config.retention.ms"),
           (TOPIC, "setting", {"config": {"retention.mss": 1}}, "KafkaError", "retention.mss"),
           (TOPIC, "spaces", {"topicName": "a b"}, "KafkaError", "INVALID_TOPIC"),
           (TOPIC, "wide", {"replicas": 3}, "KafkaError", "INVALID_REPLICATION_FACTOR"),
           (TOPIC, "existing", {"partitions": 1}, "NotSupported", "has 3 partitions"),
           (TOPIC, "offsets", {"topicName": "__consumer_offsets"}, "NotSupported", "internal"),
           (USER, "token", {"authentication": {"type": "oauth"}}, "NotSupported", "tls-external"),
           (USER, "operation", allow("a", "Eat"), "InvalidResource", "spec.authorization.acls[0].operations[0]"),
           (USER, "admin", SCRAM, "ResourceConflict", "reserved"),
           (USER, "console", SCRAM, "ResourceConflict", "reserved"),
           (USER, "database", SCRAM, "ResourceConflict", "the Secret database exists")]
    for kind, name, spec, _, _ in bad:
        release.create(kind, name, spec)
    release.create(TOPIC, "good", {})
    release.create(USER, "good", SCRAM)
    for kind, name, _, reason, cause in bad:
        assert cause in (message := release.failure(kind, name, reason)), message
    release.status(TOPIC, "good")
    release.status(USER, "good")
    for kind in (TOPIC, USER):
        release.delete(kind, *(case[1] for case in bad if case[0] == kind))
    assert "existing" in release.topics() and release.secret("database") == {"url": "postgres://db"}


@test
def annotations_and_the_label_exclude_resources(release):
    release.create(TOPIC, "foreign", {}, cluster="other", finalizers=["strimzi.io/topic-operator"])
    names = ("paused", "unmanaged", "moved")
    for name in names:
        release.create(TOPIC, name, {"partitions": 1}, finalizers=["strimzi.io/topic-operator"] * (name != "moved"))
        release.status(TOPIC, name)
    release.change(TOPIC, "paused", {"partitions": 2}, annotations={"strimzi.io/pause-reconciliation": "true"})
    release.change(TOPIC, "unmanaged", {"partitions": 2}, annotations={"strimzi.io/managed": "false"})
    release.change(TOPIC, "moved", {"partitions": 2}, labels={"strimzi.io/cluster": "other"})
    release.status(TOPIC, "paused", "ReconciliationPaused")
    release.status(TOPIC, "unmanaged", "Unmanaged")
    wait_for("the removal of the finalizer", lambda: "finalizers" not in release.get(TOPIC, "moved")["metadata"])
    release.delete(TOPIC, "unmanaged", "moved")
    topics = release.topics()
    assert [topics[name]["partitions"] for name in names] == [1, 1, 1] and "foreign" not in topics
    release.change(TOPIC, "paused", annotations={"strimzi.io/pause-reconciliation": None})
    release.status(TOPIC, "paused")
    assert release.topics()["paused"]["partitions"] == 2
    foreign = release.get(TOPIC, "foreign")
    assert "status" not in foreign and foreign["metadata"]["finalizers"] == ["strimzi.io/topic-operator"], foreign
    release.change(TOPIC, "foreign", finalizers=None)


@test
def a_user_logs_in_with_the_generated_secret(release):
    release.node.run("topic", "create", "letters")
    template = {"template": {"secret": {"metadata": {"labels": {"team": "mail"}}}}}
    release.create(USER, "alice", SCRAM | allow("letters", "Write") | template | {"quotas": {"producerByteRate": 1048576}})
    status, secret = release.status(USER, "alice"), release.secret("alice")
    assert (status["username"], status["secret"]) == ("alice", "alice") and secret["password"] in secret["sasl.jaas.config"]
    assert release.kubernetes.call("GET", f"/api/v1/namespaces/{NAMESPACE}/secrets/alice")["metadata"]["labels"]["team"] == "mail"
    assert release.run_as(secret, "produce", "letters", text="hello\n")
    assert not release.run_as(secret, "topic", "delete", "letters", "--yes")
    assert "1048576" in release.node.run("quota", "describe", "--user=alice", "-o", "json").stdout
    release.change(USER, "alice", allow("letters", "Read") | {"quotas": None})
    release.status(USER, "alice")
    assert release.acls("alice") == {("READ", "letters")} and release.node.json("quota", "describe", "--user=alice") == []
    assert release.secret("alice") == secret and not release.run_as(secret, "produce", "letters", text="hello\n")
    assert secret["password"] not in release.processes.log("operator")
    release.delete(USER, "alice")
    assert not release.run_as(secret) and not release.acls("alice")
    wait_for("the deletion of the Secret", lambda: release.secret("alice") is None)


@test
def existing_passwords_are_used(release):
    release.create_secret("bob", {"password": "from Strimzi"}, labels={"strimzi.io/kind": USER})
    release.node.run("user", "add", "bob")
    release.create(USER, "bob", SCRAM)
    release.status(USER, "bob")
    assert release.secret("bob")["password"] == "from Strimzi" and release.run_as(release.secret("bob"))
    release.create(USER, "carol", password_from("vault", "carol"))
    assert "vault" in release.failure(USER, "carol", "PasswordMissing")
    release.create_secret("vault", {"carol": 'a "quoted" \\ one'}, labels=SOURCE_LABEL)
    release.status(USER, "carol")
    assert release.secret("carol")["password"] == 'a "quoted" \\ one' and release.run_as(release.secret("carol"))


@test
def only_secrets_with_the_label_are_read(release):
    release.create_secret("postgres", {"password": "private"})
    release.create_secret("of-chart", {"admin": "private"}, labels=SOURCE_LABEL | release.labels(HOME, "strom-passwords"))
    template = {"template": {"secret": {"metadata": {"labels": SOURCE_LABEL}}}}
    for name, spec, cause in [("postgres", SCRAM | template, "operator.strom/password-source=true"),
                              ("henry", password_from("postgres", "password"), "operator.strom/password-source=true"),
                              ("ida", password_from("of-chart", "admin"), "Helm chart")]:
        release.create(USER, name, spec)
        assert cause in (message := release.failure(USER, name, "SecretNotAllowed")), message
    assert [release.secret(name) for name in ("postgres", "henry", "ida")] == [{"password": "private"}, None, None]
    release.processes.run("kubectl", "label", "secret", "postgres", "-n", NAMESPACE, "operator.strom/password-source=true")
    release.status(USER, "henry")
    release.delete(USER, "postgres", "henry", "ida")


@test
def a_user_keeps_a_secret_without_the_label(release):
    """Its own Secret is as Strimzi and earlier releases have left it."""
    release.create_secret("unlabelled", {"jane": "first", "other": "private"})
    release.create_secret("jane", {"password": "first"}, labels={"strimzi.io/kind": USER})
    release.create(USER, "jane", password_from("unlabelled", "jane"))
    release.status(USER, "jane")
    release.kubernetes.call("PATCH", f"/api/v1/namespaces/{NAMESPACE}/secrets/unlabelled", {"stringData": {"jane": "second"}})
    release.change(USER, "jane", allow("letters", "Read"))
    release.status(USER, "jane")
    release.change(USER, "jane", password_from("unlabelled", "other"))
    release.failure(USER, "jane", "SecretNotAllowed")
    assert release.secret("jane")["password"] == "second" and release.run_as(release.secret("jane"))
    release.delete(USER, "jane")


@test
def a_user_changes_to_a_certificate(release):
    release.create(USER, "dave", SCRAM | allow("letters", "Read"))
    release.status(USER, "dave")
    release.change(USER, "dave", {"authentication": {"type": "tls-external"}})
    status = release.status(USER, "dave")
    assert status["username"] == "CN=dave" and "secret" not in status, status
    assert (release.acls("dave"), release.acls("CN=dave")) == (set(), {("READ", "letters")}) and "dave" not in release.users()


@test
def the_secrets_of_strimzi_are_kept(release):
    users = [("erin", {"authentication": {"type": "tls"}}, {"user.key": "key"}), ("fred", SCRAM, {"password": "from Strimzi"})]
    for name, spec, data in users:
        release.create_secret(f"kafka-{name}", data, labels={"strimzi.io/kind": USER})
        release.create(USER, name, spec | allow("letters", "Read"), cluster="old")
        release.kubernetes.call("PATCH", path(USER, name) + "/status", {"status": {"secret": f"kafka-{name}"}})
        release.change(USER, name, labels={"strimzi.io/cluster": CLUSTER})
        assert release.status(USER, name)["secret"] == f"kafka-{name}"
        assert data.items() <= release.secret(f"kafka-{name}").items()
    assert release.acls("CN=erin") == {("READ", "letters")} and release.run_as(release.secret("kafka-fred"))
    assert release.get(USER, "fred")["metadata"]["annotations"] == {"operator.strom/secret": "kafka-fred"}


@test
def a_mirror_keeps_its_topics_until_the_promotion(release):
    source = Node(release.processes, "source", properties="log.retention.ms=-1")
    source.run("topic", "create", "copied", "--partitions=1")
    (release.processes.folder / "old.properties").write_text(f"bootstrap.servers={source.address}\n")
    release.node.run("mirror", "create", "old")
    wait_for("the copy", lambda: "copied" in release.topics())
    release.create(TOPIC, "copied", {"partitions": 2})
    assert "mirror old" in release.failure(TOPIC, "copied", "Mirrored")
    wait_for("the promotion", lambda: release.node.run("mirror", "promote", "old", "--all", "--yes", check=False).returncode == 0)
    assert "retention.ms=-1" in release.failure(TOPIC, "copied", "RetentionShortened")
    assert str(release.configs("copied")["retention.ms"]) == "-1"
    release.change(TOPIC, "copied", {"config": {"retention.ms": 1000000}})
    release.status(TOPIC, "copied")
    assert release.topics()["copied"]["partitions"] == 2
    release.node.run("mirror", "delete", "old", "--yes")
    release.processes.stop("source")


@test
def work_continues_after_outages(release):
    release.processes.stop("node")
    release.processes.kill("kube-apiserver")
    wait_for("an error in the log", lambda: "cannot reach the API server" in release.processes.log("operator"))
    release.kubernetes.start_api_server()
    release.node.start()
    release.create(TOPIC, "later", {})
    release.status(TOPIC, "later")


@test
def resyncs_repair_drift(release):
    release.create_secret("rotated", {"password": "first"}, labels=SOURCE_LABEL)
    release.create(TOPIC, "steady", {"config": {"retention.ms": 1000000}})
    release.create(TOPIC, "vanishing", {})
    release.create(USER, "greta", password_from("rotated", "password") | allow("steady", "Read"))
    release.operate(FREQUENT_RESYNCS)
    release.status(TOPIC, "steady")
    release.status(USER, "greta")
    first_id, first = release.status(TOPIC, "vanishing")["topicId"], release.secret("greta")
    version = release.get(TOPIC, "steady")["metadata"]["resourceVersion"]
    release.node.run("topic", "alter", "steady", "--config=retention.ms=5000000", "--config=segment.ms=5000000", "--yes")
    release.node.run("topic", "delete", "vanishing", "--yes")
    release.node.run("acl", "add", "--allow-principal=User:greta", "--operation=Write", "--topic=steady")
    release.kubernetes.call("PATCH", f"/api/v1/namespaces/{NAMESPACE}/secrets/rotated", {"stringData": {"password": "second"}})
    wait_for("the configs", lambda: [str(value) for value in release.configs("steady").values()] == ["1000000"])
    wait_for("the topic", lambda: release.status(TOPIC, "vanishing")["topicId"] != first_id)
    wait_for("the ACLs", lambda: release.acls("greta") == {("READ", "steady")})
    wait_for("the new password", lambda: (secret := release.secret("greta"))["password"] == "second" and release.run_as(secret))
    assert not release.run_as(first)
    release.node.run("user", "add", "greta", "--yes")
    wait_for("the password of the Secret", lambda: release.run_as(release.secret("greta")))
    assert release.get(TOPIC, "steady")["metadata"]["resourceVersion"] == version, "resyncs have rewritten the status"
    release.operate()


@test
def a_deleted_definition_deletes_nothing(release):
    release.create(TOPIC, "precious", {})
    release.create(USER, "frank", SCRAM | allow("precious", "Read"))
    release.status(TOPIC, "precious")
    release.status(USER, "frank")
    topics, secret = release.topics(), release.secret("frank")
    definitions = [f"{DEFINITIONS}/{plural}.kafka.strimzi.io" for plural in ("kafkatopics", "kafkausers")]
    saved = [release.kubernetes.call("GET", definition) for definition in definitions]
    for definition in definitions:
        release.kubernetes.call("DELETE", definition)
    wait_for("the deletion of the definitions", lambda: not any(release.kubernetes.call("GET", each) for each in definitions))
    assert set(release.topics()) == set(topics) and release.run_as(secret) and release.acls("frank")
    assert "ownerReferences" not in release.kubernetes.call("GET", f"/api/v1/namespaces/{NAMESPACE}/secrets/frank")["metadata"]
    # Strimzi 1.0 has only v1.
    for definition in saved:
        del definition["spec"]["versions"][1:], definition["metadata"]["resourceVersion"]
        release.kubernetes.call("POST", DEFINITIONS, definition | {"status": {}})
    release.wait_for_definitions()
    release.create(USER, "frank", SCRAM)
    release.status(USER, "frank")
    assert release.secret("frank") == secret


@test
def by_default_a_topic_outlives_its_resource(release):
    release.create(TOPIC, "lasting", {})
    release.status(TOPIC, "lasting")
    release.stop_operator()
    release.kubernetes.call("DELETE", path(TOPIC, "lasting"))
    upgrade(release, "resources.deleteTopics=false")
    wait_for("the deletion of the resource", lambda: release.get(TOPIC, "lasting") is None)
    release.create(TOPIC, "lasting", {})
    assert release.status(TOPIC, "lasting")["topicId"] and "finalizers" not in release.get(TOPIC, "lasting")["metadata"]
    assert "- topic lasting" not in release.processes.log("operator")
    upgrade(release, "resources.deleteTopics=true")


def upgrade(release, value):
    release.stop_operator()
    release.helm("upgrade", "strom", CHART, "--install", "--no-hooks", *VALUES, "--set", f"resources.installCrds=false,{value}")
    release.operate()


@test
def an_uninstall_removes_the_finalizers_and_deletes_nothing(release):
    release.create(TOPIC, "remaining", {}, finalizers=["example.com/other"])
    release.create(USER, "karl", SCRAM)
    release.status(TOPIC, "remaining")
    release.status(USER, "karl")
    secret = release.secret("karl")
    # The operator still runs, as a terminating pod would.
    release.processes.start("uninstall", ["helm", "uninstall", "strom", "--namespace", HOME])
    run_job(release.kubernetes, HOME, "strom-finalizers")
    wait_for("the uninstall", lambda: 'release "strom" uninstalled' in release.processes.log("uninstall"))
    assert release.get(TOPIC, "remaining")["metadata"]["finalizers"] == ["example.com/other"]
    assert not release.kubernetes.call("GET", f"/apis/rbac.authorization.k8s.io/v1/namespaces/{NAMESPACE}/roles")["items"]
    release.change(TOPIC, "remaining", finalizers=None)
    release.delete(TOPIC, "remaining")
    release.delete(USER, "karl")
    assert "remaining" in release.topics() and release.run_as(secret)
    upgrade(release, "resources.deleteTopics=true")


@test
def a_deleted_namespace_deletes_nothing(release):
    release.create(TOPIC, "last", {})
    release.create(USER, "grace", SCRAM)
    release.status(TOPIC, "last")
    release.status(USER, "grace")
    # The namespace controller would also delete the rights of the operator, sooner or later. This test does the rest of its work.
    release.kubernetes.call("DELETE", f"/api/v1/namespaces/{NAMESPACE}")
    release.delete(TOPIC, "last")
    release.delete(USER, "grace")
    assert "last" in release.topics() and "grace" in release.users()
