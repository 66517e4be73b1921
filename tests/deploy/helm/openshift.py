"""Checks the rendered pods against the rules of OpenShift's security context constraint restricted-v2."""

from rendering import CHART, named, render, settings, upgrade, value_sets

OPENSHIFT = "--api-versions=security.openshift.io/v1"
VOLUME_TYPES = {"configMap", "downwardAPI", "emptyDir", "persistentVolumeClaim", "projected", "secret"}
IDS = {"runAsUser": 10001, "runAsGroup": 10001, "fsGroup": 10001}
# Renders every kind of pod.
ALL_PODS = [CHART / "values-production.yaml", CHART / "values-secure.yaml"]


def pods(text):
    """Returns {name: pod spec}."""
    specs = {name: m["spec"] for (kind, name), m in named(text).items() if kind in ("Pod", "Job", "Deployment", "StatefulSet")}
    return {name: spec["template"]["spec"] if "template" in spec else spec for name, spec in specs.items()}


def ids(text):
    """Returns the user and group ids, which must be the same in all pods."""
    first, *others = [{key: pod["securityContext"][key] for key in IDS if key in pod["securityContext"]} for pod in pods(text).values()]
    assert all(other == first for other in others), (first, others)
    return first


def check_pod(name, pod):
    assert not {"hostNetwork", "hostPID", "hostIPC"} & pod.keys(), name
    assert pod["securityContext"].keys() <= {"runAsNonRoot", "fsGroupChangePolicy", "seccompProfile"}, (name, pod["securityContext"])
    assert pod["securityContext"]["seccompProfile"] == {"type": "RuntimeDefault"}, name
    for volume in pod.get("volumes", []):
        kind, = volume.keys() - {"name"}
        assert kind in VOLUME_TYPES, (name, volume)
        # These files belong to root and to the pod's fsGroup.
        assert volume[kind].get("defaultMode", 0o644) & 0o040, (name, volume)
    own = [container for container in pod.get("initContainers", []) + pod["containers"] if container["image"].startswith("strom:")]
    for container in own:
        wanted = {"allowPrivilegeEscalation": False, "readOnlyRootFilesystem": True, "capabilities": {"drop": ["ALL"]}}
        assert container["securityContext"] == wanted, (name, container["securityContext"])
        assert all("hostPort" not in port and port["containerPort"] >= 1024 for port in container.get("ports", [])), name


def check_admission(helm):
    """Without any setting, all pods leave their ids to OpenShift."""
    seen = set()
    for files in [*value_sets().values(), ALL_PODS]:
        for name, pod in pods(render(helm, files, OPENSHIFT)).items():
            check_pod(name, pod)
            seen.add(name.removeprefix("test-strom-"))
    assert seen >= {"controller", "broker", "gateway", "console", "operator", "before-scaling", "after-scaling", "access", "round-trip"}, seen


def check_values(helm):
    """openShift overrides the detection, and podSecurityContext overrides single ids, also with 0."""
    def rendered(*given):
        return ids(render(helm, ALL_PODS, *settings(given)))

    assert rendered() == rendered(OPENSHIFT, "openShift=false") == IDS
    assert rendered("openShift=true") == {}
    # After `helm upgrade --reuse-values` from an older chart, the values are missing.
    assert rendered("openShift=null,podSecurityContext=null") == IDS and rendered(OPENSHIFT, "openShift=null") == {}
    own = rendered("podSecurityContext.runAsUser=1000680000,podSecurityContext.runAsGroup=0")
    assert own == {"runAsUser": 1000680000, "runAsGroup": 0, "fsGroup": 10001} and isinstance(own["runAsUser"], int), own


def check_upgrades(helm):
    """Running pods keep their ids. A release whose pods OpenShift has rejected gets new ones."""
    def upgraded(before, pod_count):
        def change(installed):
            for manifest in installed:
                if manifest["kind"] == "StatefulSet":
                    manifest["status"] = {"replicas": pod_count}

        ran = upgrade(helm, [OPENSHIFT], change, before)
        ran.check_returncode()
        return ids(ran.stdout)

    assert upgraded([], 3) == IDS
    assert upgraded([], 0) == upgraded([OPENSHIFT], 3) == {}


def checks(helm):
    return {
        "OpenShift: rules of restricted-v2": (check_admission, helm),
        "OpenShift: values for user and group ids": (check_values, helm),
        "OpenShift: ids in upgrades": (check_upgrades, helm),
    }
