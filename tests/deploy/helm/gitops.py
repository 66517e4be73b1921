"""Checks the chart as Argo CD renders it, without access to the cluster, and with the versions that Flux gives it."""

import base64
import os
import pathlib
import re
import shutil
import socket
import subprocess
import tempfile

import access
import openshift
import yaml
from rendering import CHART, named, render, settings, template, value_sets

from harness.authority import Authority
from harness.ports import free_ports
from harness.sandbox import Processes
from harness.servers import find_binary

ID = "clusterId=c3Ryb20taGVsbS10ZXN0MA"
SECURE = [CHART / "values-secure.yaml"]
SCALE = "cluster scale --brokers 3 --first-broker 0 --controllers 3 --first-controller 9000 --scale-in guard --yes"
# Stands in for the CLI. It prints its arguments, or fails if the cluster is down.
STROM = '#!/bin/sh\n[ -z "$IS_DOWN" ] && echo "$*"\n'
# Stands in for `strom fill-secret`, with a folder for each Secret.
FILL_SECRET = """#!/bin/sh -e
shift
if [ "$1" = --replace ]; then replace=yes && shift; fi
secret=../$1 && shift
for key; do if [ -e "$secret/$key" ] && [ -z "$replace" ]; then cp "$secret/$key" .; else cp "$key" "$secret/"; fi; done
"""


def manifests(helm, files, *given):
    ran = template(helm, files, *settings(given))
    ran.check_returncode()
    return ran.stdout


def check_renderings_are_identical(helm):
    """Two renderings are identical, also with --is-upgrade, and have the same Secrets as an installation."""
    for name, files in value_sets().items():
        text = manifests(helm, files)
        assert text == manifests(helm, files) == manifests(helm, files, "--is-upgrade"), name
        found = named(text)
        assert len(found) == sum(bool(manifest) for manifest in yaml.safe_load_all(text)), f"{name}: duplicate names"
        assert secrets(found).keys() == secrets(named(render(helm, files))).keys(), name


def secrets(found):
    """Returns {name: {key: value}}."""
    data = {name: manifest.get("data", {}) for (kind, name), manifest in found.items() if kind == "Secret"}
    return {name: {key: base64.b64decode(value) for key, value in keys.items()} for name, keys in data.items()}


def generator(found):
    job, = [job for (kind, name), job in found.items() if kind == "Job" and "-secrets-" in name]
    return job


def generate(found, before):
    """Runs the job that fills the Secrets. Returns them as it leaves them."""
    with tempfile.TemporaryDirectory() as directory:
        folder = pathlib.Path(directory)
        for name, keys in before.items():
            (folder / name).mkdir()
            for key, value in keys.items():
                (folder / name / key).write_bytes(value)
        (folder / "run").mkdir()
        (folder / "strom").write_text(FILL_SECRET)
        (folder / "strom").chmod(0o755)
        script, = generator(found)["spec"]["template"]["spec"]["containers"][0]["args"]
        subprocess.run(["sh", "-ec", script.replace("/run/job", f"{folder}/run")], env={"PATH": f"{folder}:{os.defpath}"},
                       check=True, text=True, capture_output=True)
        return {name: {file.name: file.read_bytes() for file in (folder / name).iterdir()} for name in before}


def check_certificate(tls, host):
    with tempfile.NamedTemporaryFile() as authority:
        authority.write(tls["ca.crt"])
        authority.flush()
        subprocess.run(["openssl", "verify", "-CAfile", authority.name, "-purpose", "sslserver", "-verify_hostname", host],
                       input=tls["tls.crt"], check=True, capture_output=True)


def check_generated_secrets(helm):
    """The job generates what an installation has. It keeps all values but the gateways' certificate, also those of Helm."""
    first, installed = named(manifests(helm, SECURE)), secrets(named(render(helm, SECURE)))
    generated = generate(first, secrets(first))
    # Only Helm knows whether a cluster is new.
    del installed["test-strom-cluster"]["defaults"]
    assert {name: keys.keys() for name, keys in generated.items()} == {name: keys.keys() for name, keys in installed.items()}
    assert re.fullmatch(rb"\w{22}", generated["test-strom-cluster"]["cluster-id"]), generated["test-strom-cluster"]
    assert generated["test-strom-cluster"] != generate(first, secrets(first))["test-strom-cluster"], "two clusters have the same id"
    assert set(first["Role", "test-strom-secrets"]["rules"][0]["resourceNames"]) == generated.keys()
    changed = named(manifests(helm, SECURE, "sasl.users={carol},tls.extraNames={kafka.example.com,10.0.0.9}"))
    assert generator(changed)["metadata"]["name"] != generator(first)["metadata"]["name"]
    for before in (generated, installed):
        after = generate(changed, before)
        check_certificate(after["test-strom-tls"], "kafka.example.com")
        assert after.pop("test-strom-tls")["ca.crt"] == before["test-strom-tls"]["ca.crt"]
        assert len(after["test-strom-passwords"].pop("carol")) == 32
        assert after == {name: before[name] for name in after}
    assert not any("-secrets" in name for _, name in named(manifests(helm, [], ID)) | named(render(helm, SECURE)))


def pre_sync_jobs(found):
    """Returns the jobs that Argo CD runs before a sync, in their order."""
    def annotation(job, name):
        return job["metadata"].get("annotations", {}).get(f"helm.sh/{name}", "0")

    jobs = [job for (kind, _), job in found.items() if kind == "Job" and {"pre-install", "pre-upgrade"} & set(annotation(job, "hook").split(","))]
    assert len({annotation(job, "hook-weight") for job in jobs}) == len(jobs), "the jobs run at the same time"
    return sorted(jobs, key=lambda job: int(annotation(job, "hook-weight")))


def variables(container, live):
    """Returns the variables that Kubernetes sets from the objects in `live`."""
    found = {}
    for source in container["envFrom"]:
        found |= live.get(("ConfigMap", source["configMapRef"]["name"]), {}).get("data", {})
    for variable in container["env"]:
        reference = variable.get("valueFrom", {}).get("secretKeyRef")
        if reference and (value := secrets(live).get(reference["name"], {}).get(reference["key"])):
            found[variable["name"]] = value.decode()
    return found


def mount_certificates(pod, live, folder):
    """Writes the files that Kubernetes projects from the Secrets in `live`."""
    folder.mkdir(exist_ok=True)
    for source in next((volume["projected"]["sources"] for volume in pod.get("volumes", []) if volume["name"] == "certificates"), []):
        keys = secrets(live).get(source["secret"]["name"], {})
        for item in source["secret"]["items"]:
            assert item["key"].endswith(".crt"), item
            if item["key"] in keys:
                (folder / item["path"]).write_bytes(keys[item["key"]])


def pre_sync(helm, live, *given, is_down=False, controller=None):
    """Runs the scripts before a sync of a cluster with the objects in `live`. Returns whether they succeed, and their output."""
    printed = ""
    with tempfile.TemporaryDirectory() as directory, socket.socket() as stopped:
        # Without a controller, connections to this socket are refused.
        stopped.bind(("127.0.0.1", 0))
        controller = controller or f"127.0.0.1:{stopped.getsockname()[1]}"
        strom = pathlib.Path(directory, "strom")
        strom.write_text(STROM)
        strom.chmod(0o755)
        for job in pre_sync_jobs(named(manifests(helm, [], ID, *given))):
            container, = job["spec"]["template"]["spec"]["containers"]
            environment = variables(container, live) | {"PATH": f"{directory}:{os.defpath}", "IS_DOWN": "yes" if is_down else ""}
            environment["STROM_COMMAND_CONFIG"] = f"{directory}/client.properties"
            mount_certificates(job["spec"]["template"]["spec"], live, pathlib.Path(directory, "certificates"))
            script = container["args"][0].replace("/etc/strom-certificates", f"{directory}/certificates")
            script = re.sub(r"(?m)^controller=.*", f"controller={controller}", script).replace("/run/strom", directory)
            ran = subprocess.run([*container["command"], script], env=environment, text=True, capture_output=True)
            printed += ran.stdout + ran.stderr
            if ran.returncode != 0:
                return False, printed.strip()
    return True, printed.strip()


def check_removal_of_nodes(helm):
    """A sync that removes nodes first runs `strom cluster scale`. Other syncs work while the cluster is down."""
    assert pre_sync(helm, {}) == (True, "")
    same = named(manifests(helm, [], ID))
    assert pre_sync(helm, same, is_down=True) == pre_sync(helm, same, "broker.replicaCount=4,controller.replicaCount=5") == (True, "")
    for more in ("broker.replicaCount=10", "controller.replicaCount=5"):
        live = named(manifests(helm, [], ID, more))
        assert pre_sync(helm, live) == (True, SCALE), more
        assert pre_sync(helm, live, is_down=True) == (False, ""), more
    installed = named(render(helm, [], "--set", ID))
    assert pre_sync(helm, installed) == (True, SCALE) and pre_sync(helm, installed, is_down=True) == (True, "")


def check_fixed_values(helm):
    """A sync fails before it drains a broker if it changes the cluster id, the node ids or TLS between the pods."""
    live = named(manifests(helm, [], ID, "broker.replicaCount=4"))
    for given, reason in (("clusterId=-AAAAAAAAAAAAAAAAAAAAA", "clusterId cannot change from c3Ry"),
                          ("clusterId=", "would remove the id"),
                          ("broker.nodeIdBase=1", "broker.nodeIdBase cannot change from 0 to 1"),
                          ("controller.nodeIdBase=1000000", "controller.nodeIdBase cannot change from 9000 to 1000000"),
                          ("internalTls.enabled=true", "cannot change from none to chart")):
        has_succeeded, printed = pre_sync(helm, live, given)
        assert not has_succeeded and reason in printed and "cluster scale" not in printed, printed
    assert not pre_sync(helm, named(render(helm, [])))[0], "a sync replaces the id that Helm has generated"
    assert pre_sync(helm, named(render(helm, [])), "clusterId=")[0]


def check_protocol_during_removal(helm):
    """A sync may change the security protocol or remove nodes, but not both."""
    for more in ("broker.replicaCount=4", "controller.replicaCount=5"):
        live = named(manifests(helm, [], ID, more))
        has_succeeded, printed = pre_sync(helm, live, "sasl.enabled=true")
        assert not has_succeeded and "cannot change from PLAINTEXT to SASL_PLAINTEXT" in printed and SCALE not in printed, printed
        assert pre_sync(helm, live, more, "sasl.enabled=true") == (True, "")


def check_schema_registry_is_not_exposed(helm):
    """A sync adds the registry's port to a load balancer only with onLoadBalancer=true. A load balancer that has the port keeps it."""
    schemas, balanced = "schemaRegistry.enabled=true", "gateway.service.type=LoadBalancer,gateway.advertisedHost=kafka.example.com"
    auto = f"{schemas},{balanced}"
    on, off = (f"{auto},schemaRegistry.onLoadBalancer={value}" for value in ("true", "false"))
    unshared = {given: named(manifests(helm, [], ID, given)) for given in (schemas, balanced, off)}
    unshared["a new cluster"] = {}
    unshared["a deleted application"] = {key: manifest for key, manifest in unshared[off].items() if key[0] == "Secret"}
    unshared["a release of Helm"] = named(render(helm, [], *settings([ID, auto])))
    for name, live in unshared.items():
        has_succeeded, printed = pre_sync(helm, live, auto)
        assert not has_succeeded and "Set schemaRegistry.onLoadBalancer=true" in printed, (name, printed)
    for given in (on, off, schemas, balanced):
        assert pre_sync(helm, {}, given) == pre_sync(helm, unshared[off], given) == (True, ""), given
    for given in (on, auto):
        shared = named(manifests(helm, [], ID, given))
        assert pre_sync(helm, shared, auto) == (True, ""), given
    del shared["Secret", "test-strom-cluster"]["data"]["registry-on-load-balancer"]
    assert pre_sync(helm, shared, auto) == (True, ""), "a cluster of 0.4"


def own_secret(**files):
    data = {name.replace("_", "-") + ".crt": base64.b64encode(file.read_bytes()).decode() for name, file in files.items()}
    return {("Secret", "own"): {"data": data}}


def check_names_in_certificate(helm):
    """A sync fails if it adds a name that the user's certificate lacks. Names that are in use already are only reported."""
    own, direct = "tls.enabled=true,tls.existingSecret=own", "broker.gateway.enabled=true"
    route = "gateway.external.type=TLSRoute,gateway.external.host=kafka.example.com,gateway.external.tlsRoute.parentRefs[0].name=a"
    with tempfile.TemporaryDirectory() as directory:
        authority = Authority(directory, "ca")
        lacking = own_secret(tls=authority.issue("lacking", names="DNS:kafka.example.com"))
        complete = own_secret(tls=authority.issue("complete", names="DNS:kafka.example.com,DNS:*.kafka.example.com,DNS:*.log.svc.cluster.local"))
    before = named(manifests(helm, [], ID, own))
    for given, host in ((direct, "test-strom-broker-direct-0.log.svc.cluster.local"), (route, "broker-0.kafka.example.com")):
        assert pre_sync(helm, before | complete, own, given) == pre_sync(helm, before, own, given) == (True, "")
        using, unknown = (named(manifests(helm, [], ID, own, given)) for _ in range(2))
        del unknown["ConfigMap", "test-strom-last-sync"]["data"]["LAST_TLS_HOSTS"]
        for live, may_sync in (({}, False), (before, False), (using, True), (unknown, True)):
            has_succeeded, printed = pre_sync(helm, live | lacking, own, given)
            assert has_succeeded == may_sync and f"not valid for {host}," in printed, printed


def check_internal_certificates(helm):
    """A sync fails if brokers would lack their certificates, or if the running controller has one from another CA."""
    own = "internalTls.enabled=true,internalTls.existingSecret=own"
    binary = pathlib.Path(find_binary(quick=True)).resolve()
    with tempfile.TemporaryDirectory() as directory, Processes(pathlib.Path(directory), os.defpath, binary) as processes:
        used, renamed = Authority(directory, "used"), Authority(directory, "renamed")
        replaced = Authority(tempfile.mkdtemp(dir=directory), "used")
        has_succeeded, printed = pre_sync(helm, own_secret(ca=used.certificate, broker_gateway_0=used.certificate), own, "broker.gateway.enabled=true")
        assert not has_succeeded and "has no broker-gateway-1.crt" in printed, printed
        assert pre_sync(helm, {}, own, "broker.gateway.enabled=true") == pre_sync(helm, own_secret(ca=replaced.certificate), own) == (True, "")
        address, pem = f"127.0.0.1:{free_ports(1)[0]}", used.issue("controller", names="URI:strom://controller")
        files = {"certificate": pem, "key": pem, "ca": used.certificate}
        processes.start("controller", ["strom", "controller", "--node-id=1", "--data-dir=data", f"--grpc={address}", f"--voters=1@{address}",
                                       f"--cluster-id={ID.partition('=')[2]}", "--admin=127.0.0.1:0",
                                       *(f"--set=strom.grpc.tls.{kind}.file={file}" for kind, file in files.items())])
        processes.wait_until_ready("controller", lambda: "BEGIN" in processes.run("openssl", "s_client", "-connect", address, text="", check=False).stdout)
        both = pathlib.Path(directory, "both.crt")
        both.write_bytes(renamed.certificate.read_bytes() + used.certificate.read_bytes())
        for file, may_sync in ((used.certificate, True), (both, True), (renamed.certificate, False), (replaced.certificate, False)):
            generated = {("Secret", "test-strom-internal-ca"): own_secret(tls=file)["Secret", "own"]}
            for live, given in ((own_secret(ca=file), own), (generated, "internalTls.enabled=true")):
                has_succeeded, printed = pre_sync(helm, live, given, controller=address)
                assert has_succeeded == may_sync == ("has been replaced" not in printed), (file, printed)


def check_first_sync(helm):
    """The pods before a sync need no object that the sync creates, and OpenShift admits them."""
    def references(value):
        if isinstance(value, dict):
            yield from (value[key] for key in ("secret", "secretKeyRef", "configMap", "configMapRef") if key in value)
            value = list(value.values())
        for item in value if isinstance(value, list) else []:
            yield from references(item)

    found = named(manifests(helm, SECURE, openshift.OPENSHIFT))
    openshift.check_pod("secrets", generator(found)["spec"]["template"]["spec"])
    checks, scaling = pre_sync_jobs(found)
    for job in (checks, scaling):
        pod = job["spec"]["template"]["spec"]
        assert "serviceAccountName" not in pod and all(reference.get("optional") for reference in references(pod)), pod
        openshift.check_pod(job["metadata"]["name"], pod)


def check_taking_over(helm):
    """In a release that Helm has installed, no pod restarts and no Secret is pruned."""
    installed, synced = named(render(helm, SECURE)), named(manifests(helm, SECURE))
    for key, manifest in installed.items():
        if key[0] in ("StatefulSet", "Deployment"):
            assert synced[key]["spec"]["template"] == manifest["spec"]["template"], key
        elif key[0] == "Secret" or key not in synced:
            assert "Prune=false" in manifest["metadata"]["annotations"]["argocd.argoproj.io/sync-options"], key


def check_claims_are_protected(helm):
    """A job annotates all claims after each sync, and may change nothing else."""
    found = named(manifests(helm, SECURE, openshift.OPENSHIFT))
    claims = [f"data-test-strom-{tier}-{n}" for tier in ("broker", "controller") for n in range(3)]
    rule, = found["Role", "test-strom-claims"]["rules"]
    assert (rule["resourceNames"], rule["verbs"]) == (claims, ["get", "patch"]), rule
    pod = found["Job", "test-strom-claims"]["spec"]["template"]["spec"]
    assert pod["containers"][0]["args"][0].splitlines()[-1].split() == ["exec", "strom", "protect-claims", *claims], pod
    assert ("ServiceAccount", pod["serviceAccountName"]) in found
    openshift.check_pod("claims", pod)


def check_returning_to_helm(helm):
    """Helm keeps the type of the Secrets that the job has filled, which cannot change."""
    live = [manifest | {"type": "Opaque"} for (kind, _), manifest in named(render(helm, SECURE)).items() if kind == "Secret"]
    found = named(template(helm, SECURE, objects=live).stdout)
    assert [manifest["type"] for (kind, _), manifest in found.items() if kind == "Secret"] == ["Opaque"] * len(live)


def check_changed_acls(helm):
    """An object other than a hook changes, so that an automated sync starts."""
    def last_sync(*given):
        return named(manifests(helm, SECURE, *given))["ConfigMap", "test-strom-last-sync"]

    assert last_sync() != last_sync("authorization.acls={--allow-principal User:a --topic b}")


def check_denials_come_first(helm):
    """The job stops at a refused DENY rule, and must not have created the ALLOW rules by then."""
    allow, deny = "--allow-principal User:a", "--deny-principal User:a --deny-host 10.0.0.0/8"
    lines = [f"{allow} --topic third", f"{allow} {deny} --topic second", f"{deny} --topic first"]
    job = named(manifests(helm, SECURE, "authorization.acls={" + ",".join(lines) + "}"))["Job", "test-strom-access"]
    assert re.findall(r"--topic (\w+)", str(job)) == ["first", "second", "third"]


def check_no_lasting_differences(helm):
    """The manifests contain the fields that Argo CD would report after each sync."""
    found = named(manifests(helm, [], ID, "metrics.podMonitor.enabled=true,gateway.autoscaling.enabled=true"))
    for tier in ("controller", "broker"):
        claim, = found["StatefulSet", f"test-strom-{tier}"]["spec"]["volumeClaimTemplates"]
        assert (claim["apiVersion"], claim["kind"]) == ("v1", "PersistentVolumeClaim"), claim
    assert found["PodMonitor", "test-strom"]["spec"]["podMetricsEndpoints"][0]["relabelings"][0]["action"] == "replace"
    assert "replicas" not in found["Deployment", "test-strom-gateway"]["spec"]


def check_version_with_revision(helm):
    """Labels are valid if Flux appends a revision to the chart's version."""
    with tempfile.TemporaryDirectory() as directory:
        chart = pathlib.Path(shutil.copytree(CHART, pathlib.Path(directory, "strom")))
        description = yaml.safe_load((chart / "Chart.yaml").read_text())
        (chart / "Chart.yaml").write_text(yaml.safe_dump(description | {"version": "1.2.3+0123456789ab"}))
        labels = named(render(helm, [], chart=chart))["Service", "test-strom"]["metadata"]["labels"]
    assert labels["helm.sh/chart"] == "strom-1.2.3_0123456789ab", labels


def checks(helm):
    return access.checks(helm) | {
        "Argo CD: renderings are identical": (check_renderings_are_identical, helm),
        "Argo CD: generated Secrets": (check_generated_secrets, helm),
        "Argo CD: removal of nodes": (check_removal_of_nodes, helm),
        "Argo CD: values that cannot change": (check_fixed_values, helm),
        "Argo CD: the protocol while nodes are removed": (check_protocol_during_removal, helm),
        "Argo CD: the schema registry with a load balancer": (check_schema_registry_is_not_exposed, helm),
        "Argo CD: names in the user's certificate": (check_names_in_certificate, helm),
        "Argo CD: certificates of internalTls": (check_internal_certificates, helm),
        "Argo CD: the first sync": (check_first_sync, helm),
        "Argo CD: taking over a release": (check_taking_over, helm),
        "Argo CD: claims are protected": (check_claims_are_protected, helm),
        "Argo CD: returning to Helm": (check_returning_to_helm, helm),
        "Argo CD: changed ACLs": (check_changed_acls, helm),
        "DENY rules are created first": (check_denials_come_first, helm),
        "Argo CD: no lasting differences": (check_no_lasting_differences, helm),
        "Flux: a version with a revision": (check_version_with_revision, helm),
    }
