"""Checks the TLSRoutes for clients outside the cluster, and the listener, certificate and network policy that belong to them."""

import base64
import json
import os
import pathlib
import subprocess
import tempfile

import jsonschema
import yaml
from rendering import CHART, check_rejected, named, output, pod_spec, render, settings, template

from harness import tools
from harness.results import Missing

FILES = [CHART / "ci/tls-route-values.yaml"]
GROUP = "gateway.networking.k8s.io"
HOSTS = ["kafka.example.com", *(f"broker-{n}.kafka.example.com" for n in range(3))]
ROUTE = "gateway.external.tlsRoute"
# Changes of FILES that the chart must reject, with a part of the error message.
REJECTED = {
    "no TLS": ("tls.enabled=false", "set tls.enabled=true"),
    "no Gateway": (f"{ROUTE}.parentRefs=null", "parentRefs is empty"),
    "no host": ("gateway.external.host=", "needs a DNS name"),
    "an IP address": ("gateway.external.host=10.0.0.9", "needs a DNS name"),
    "one name for all brokers": (f"{ROUTE}.brokerHost=broker.example.com", "{id} in its first label"),
    "broker names that no wildcard matches": (f"{ROUTE}.brokerHost=kafka.b{{id}}.example.com", "{id} in its first label"),
    "a broker's name for bootstrapping": (f"{ROUTE}.brokerHost=k{{id}}.example.com,gateway.external.host=k1.example.com", "name of a broker"),
    "the port of the first listener": ("gateway.external.port=9092", f"{ROUTE}.port"),
    "the port of a broker": ("gateway.external.port=10002", "already use"),
}


def rendered(helm, *given):
    return named(render(helm, FILES, *settings(given)))


def routes(found):
    return [manifest for (kind, _), manifest in found.items() if kind == "TLSRoute"]


def environment(found, tier):
    return {variable["name"]: variable.get("value") for variable in pod_spec(found, tier)["containers"][0]["env"]}


def check_path_of_a_client(helm):
    """Each advertised name has a route, which leads through the Service and the network policy to the listener."""
    found = rendered(helm, "broker.gateway.enabled=true")
    env = environment(found, "gateway")
    assert env["STROM_LISTENERS"].endswith(",EXTERNAL://:30092"), env
    assert env["STROM_ADVERTISED_LISTENERS"].endswith(",EXTERNAL://kafka.example.com:443"), env
    assert (env["STROM_KAFKA_BROKER_HOSTS"], env["STROM_KAFKA_BROKER_PORTS"]) == ("EXTERNAL:broker-{id}.kafka.example.com", "CLIENT:10000"), env
    assert "EXTERNAL" not in json.dumps(environment(found, "broker"))
    route, = routes(found)
    assert route["spec"]["hostnames"] == HOSTS, route
    backend, = route["spec"]["rules"][0]["backendRefs"]
    service = found["Service", backend["name"]]["spec"]
    assert service["type"] == "ClusterIP" and "externalTrafficPolicy" not in service, service
    assert backend["port"] == 30092 and service["ports"] == [{"name": "kafka", "port": 30092, "targetPort": 30092}], service
    assert {"port": 30092, "protocol": "TCP"} in found["NetworkPolicy", "test-strom-gateway"]["spec"]["ingress"][-1]["ports"]
    # After `helm upgrade --reuse-values` from an older chart, the defaults are missing.
    assert environment(rendered(helm, f"{ROUTE}.port=null,{ROUTE}.brokerHost=null"), "gateway") == env


def check_other_names(helm):
    """Names follow brokerHost and the node ids. New brokers need no new certificate, and do not restart the gateways."""
    given = f"{ROUTE}.brokerHost=kafka-{{id}}.example.com,{ROUTE}.port=9094,broker.nodeIdBase=10"
    few, many = rendered(helm, given), rendered(helm, given, "broker.replicaCount=20")
    hosts = [host for route in routes(many) for host in route["spec"]["hostnames"]]
    assert hosts == ["kafka.example.com", *(f"kafka-{n}.example.com" for n in range(10, 30))], hosts
    assert environment(many, "gateway")["STROM_ADVERTISED_LISTENERS"].endswith("kafka.example.com:9094")
    assert "*.example.com" in few["Certificate", "test-strom-tls"]["spec"]["dnsNames"]
    for key in (("Certificate", "test-strom-tls"), ("Deployment", "test-strom-gateway")):
        assert few[key] == many[key], key


def check_removed_brokers(helm):
    """Their routes stay until the next upgrade, for a rollback with Helm 3."""
    installed = rendered(helm, "broker.replicaCount=16")
    ran = template(helm, FILES, "--is-upgrade", *settings(["broker.replicaCount=15"]), objects=list(installed.values()))
    assert len(routes(installed)) == len(routes(named(ran.stdout))) == 2, ran.stderr


def check_certificates(helm):
    """The chart's certificate is valid for all names. An existing certificate is rejected if it is not."""
    secret = rendered(helm, "tls.issuerRef=null")["Secret", "test-strom-tls"]
    for host in HOSTS:
        ran = subprocess.run(["openssl", "x509", "-noout", "-checkhost", host], input=base64.b64decode(secret["data"]["tls.crt"]), capture_output=True)
        assert b"does match" in ran.stdout, ran
    existing = "--set", "tls.existingSecret=test-strom-tls"
    template(helm, FILES, *existing, objects=[secret]).check_returncode()

    def error(host, *names):
        certificate = output("openssl", "req", "-x509", "-newkey", "ed25519", "-nodes", "-keyout", os.devnull, "-subj", f"/CN={HOSTS[0]}",
                             "-addext", "subjectAltName=" + ",".join(f"DNS:{name}" for name in names))
        secret["data"]["tls.crt"] = base64.b64encode(certificate.encode()).decode()
        return template(helm, FILES, *existing, "--set", f"gateway.external.host={host}", objects=[secret]).stderr

    assert f"not valid for {HOSTS[1]}" in error(HOSTS[0], HOSTS[0])
    assert f"not valid for {HOSTS[0]}" in error(HOSTS[0], f"*.{HOSTS[0]}")
    for host in (HOSTS[0], f"{'a' * 60}.{'b' * 60}.example.com"):
        assert not error(host, host, f"*.{host}"), host


def served_schemas(release, channel):
    """Returns {API version: schema} of TLSRoute in a release of the Gateway API, from the Go module proxy."""
    tools.require("go", "golang-go")
    with tempfile.TemporaryDirectory() as directory:
        ran = subprocess.run(["go", "mod", "download", "-json", f"sigs.k8s.io/gateway-api@{release}"], cwd=directory, text=True, capture_output=True)
    if ran.returncode != 0:
        raise Missing(f"Gateway API {release} (Go module proxy): {ran.stdout}{ran.stderr}")
    definition = pathlib.Path(json.loads(ran.stdout)["Dir"], "config/crd", channel, f"{GROUP}_tlsroutes.yaml")
    versions = yaml.safe_load(definition.read_text())["spec"]["versions"]
    return {f"{GROUP}/{version['name']}": version["schema"]["openAPIV3Schema"] for version in versions if version["served"]}


def check_fields(value, schema):
    """The API server neither drops a field nor adds a default."""
    if isinstance(value, list):
        for item in value:
            check_fields(item, schema["items"])
    elif isinstance(value, dict):
        fields = schema["properties"]
        assert {name for name in fields if "default" in fields[name]} <= value.keys() <= fields.keys(), value
        for name in value:
            check_fields(value[name], fields[name])


def check_schemas(helm):
    """The routes have a version that the cluster serves, and match its schema. Without information, the version is v1."""
    assert routes(rendered(helm))[0]["apiVersion"] == f"{GROUP}/v1"
    for release, channel, wanted in (("v1.3.0", "experimental", "v1alpha2"), ("v1.5.1", "experimental", "v1"), ("v1.5.1", "standard", "v1")):
        schemas = served_schemas(release, channel)
        first, second = routes(rendered(helm, "broker.replicaCount=20", *(f"--api-versions={version}/TLSRoute" for version in schemas)))
        for route in (first, second):
            assert route["apiVersion"] == f"{GROUP}/{wanted}", (release, route["apiVersion"])
            jsonschema.validate(route, schemas[route["apiVersion"]])
            check_fields(route["spec"], schemas[route["apiVersion"]]["properties"]["spec"])


def checks(helm):
    return {
        "TLSRoute: path of a client": (check_path_of_a_client, helm),
        "TLSRoute: other names": (check_other_names, helm),
        "TLSRoute: removed brokers": (check_removed_brokers, helm),
        "TLSRoute: certificates": (check_certificates, helm),
        "TLSRoute: schemas of the Gateway API": (check_schemas, helm),
    } | {f"rejected: a TLSRoute with {name}": (check_rejected, helm, [f"--values={FILES[0]}", given], reason)
         for name, (given, reason) in REJECTED.items()}
