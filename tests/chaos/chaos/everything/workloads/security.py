"""TLS and logins. Client libraries get a listener of their own for them."""

from chaos.everything.run import Workload
from harness.authority import Authority
from harness.nodes import Node

USER, PASSWORD = "application", "chaos-password"
LOGIN_MODULES = {
    "PLAIN": "org.apache.kafka.common.security.plain.PlainLoginModule",
    "SCRAM-SHA-256": "org.apache.kafka.common.security.scram.ScramLoginModule",
    "SCRAM-SHA-512": "org.apache.kafka.common.security.scram.ScramLoginModule",
}
# Clocks may be wrong by a year, and no TLS accepts a certificate outside its period.
VALID_DAYS = 400


class ClientSecurity(Workload):
    probability = 0.3

    def secure(self, gateways: dict[str, object], librdkafka: dict[str, object], java: dict[str, object]) -> None:
        run, nodes = self.run, self.run.nodes
        protocol = ("SASL_" if "logins" in run.features else "") + ("SSL" if "tls" in run.features else "PLAINTEXT")
        nodes.listeners[protocol] = nodes.base_port + 10
        nodes.own_settings.append(lambda node: gateways if node in nodes.all_gateways else {})
        both = {"bootstrap.servers": nodes.bootstrap_of(protocol), "security.protocol": protocol}
        run.librdkafka_access |= both | librdkafka
        run.java_access |= both | java


class Tls(ClientSecurity):
    name = "tls"

    def configure(self) -> None:
        nodes = self.run.nodes
        authority = Authority(nodes.dir, "clients-ca")
        names = ",".join(f"IP:{nodes.host(node)}" for node in nodes.all_gateways)
        keystore = authority.issue("gateways", days=VALID_DAYS, names=names, age_days=VALID_DAYS)
        self.secure(
            {"ssl.keystore.location": keystore}, {"ssl.ca.location": str(authority.certificate)},
            {"ssl.truststore.type": "PEM", "ssl.truststore.location": authority.certificate},
        )


class Logins(ClientSecurity):
    name = "logins"

    def configure(self) -> None:
        mechanism = self.rng.choice(sorted(LOGIN_MODULES))
        module, listener = LOGIN_MODULES[mechanism], "sasl_ssl" if "tls" in self.run.features else "sasl_plaintext"
        users = f'{module} required user_{USER}="{PASSWORD}";'
        self.secure(
            {"sasl.enabled.mechanisms": mechanism, f"listener.name.{listener}.{mechanism.lower()}.sasl.jaas.config": users},
            {"sasl.mechanism": mechanism, "sasl.username": USER, "sasl.password": PASSWORD},
            {"sasl.mechanism": mechanism, "sasl.jaas.config": f'{module} required username="{USER}" password="{PASSWORD}";'},
        )


class InternalTls(Workload):
    """Mutual TLS between the services. Each start of a process has a new certificate."""

    name, probability = "internal-tls", 0.3

    def configure(self) -> None:
        self.authority = Authority(self.run.nodes.dir, "services-ca")
        self.run.nodes.own_settings.append(self.settings)

    def settings(self, node: Node) -> dict[str, object]:
        roles = [f"broker/{node[1]}" if role == "broker" else role for role in self.run.nodes.roles(node)]
        names = ",".join(f"URI:strom://{role}" for role in roles)
        file = self.authority.issue(f"{node[0]}-{node[1]}", days=VALID_DAYS, names=names, age_days=VALID_DAYS)
        return {
            "strom.grpc.tls.certificate.file": file, "strom.grpc.tls.key.file": file,
            "strom.grpc.tls.ca.file": self.authority.certificate,
        }
