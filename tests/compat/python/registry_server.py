"""Starts a secured server with a schema registry, and creates the registry's clients and validated topics."""

from confluent_kafka.schema_registry import SchemaRegistryClient
from secured import SecuredServer

VALIDATED = {"confluent.value.schema.validation": "true", "strom.schema.validation.payload": "true"}
LISTENER = "strom.schema.registry.listener"


class RegistryServer(SecuredServer):
    """The registry starts with TLS, and accepts passwords and bearer tokens."""

    @property
    def registry_address(self):
        return f"127.0.0.1:{max(self.ports.values()) + 1}"

    @property
    def registry_url(self):
        return f"https://{self.registry_address}"

    def settings(self):
        return super().settings() | {LISTENER: f"SASL_SSL://{self.registry_address}"}

    def restart_with_listener(self, name):
        """Gives the registry the TLS and SASL settings of another Kafka listener."""
        self.server.stop()
        settings = self.settings() | {LISTENER: f"{name}://{self.registry_address}"}
        self.server.settings = [f"{key}={value}" for key, value in settings.items()]
        self.server.start()

    def registry(self, login=None):
        """Returns a client with an empty cache, as admin by default. It does not retry, because that would hide errors."""
        login = login or self.admin
        settings = {"url": self.registry_url, "ssl.ca.location": login.authority, "max.retries": 0, "timeout": 30}
        if login.certificate:
            settings["ssl.certificate.location"] = login.certificate
        elif login.mechanism == "OAUTHBEARER":
            settings |= {
                "bearer.auth.credentials.source": "STATIC_TOKEN",
                "bearer.auth.token": login.secret,
                # The client requires these two settings of Confluent Cloud.
                "bearer.auth.logical.cluster": "unused",
                "bearer.auth.identity.pool.id": "unused",
            }
        elif login.mechanism:
            settings["basic.auth.user.info"] = f"{login.user}:{login.secret}"
        return SchemaRegistryClient(settings)


def validated_topic(target, suffix="", config=()):
    """Creates a topic that only accepts values that match a schema of its subject."""
    return target.topic(suffix, config=VALIDATED | dict(config))
