"""Starts a server that requires authentication, and creates the credentials and settings of its clients."""

import argparse
import dataclasses
import functools
import json
import os
import pathlib
import shutil
import subprocess
import sys
import tempfile
import time
import uuid

import checks
from checks import expect
from target import Target

from harness import processes, servers
from harness.authority import AUDIENCE, ISSUER, Authority, TokenIssuer
from harness.ports import free_base_port

MECHANISMS = ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER"]
PROTOCOLS = ["SSL", "SASL_SSL", "SASL_PLAINTEXT"]
ADMIN, ALICE = "admin", "alice"
# Interval at which clients of SASL_PLAINTEXT have to authenticate again.
SESSION_MS = 5000
JAVA_MODULES = "org.apache.kafka.common.security"


@dataclasses.dataclass
class Login:
    """The address and credentials of a client. `secret` is a password or a bearer token."""

    bootstrap: str
    protocol: str
    authority: str
    mechanism: str = ""
    user: str = ""
    secret: str = ""
    certificate: str = ""

    def librdkafka(self):
        settings = {"bootstrap.servers": self.bootstrap, "security.protocol": self.protocol}
        if self.protocol.endswith("SSL"):
            settings["ssl.ca.location"] = self.authority
        if self.certificate:
            settings |= {"ssl.certificate.location": self.certificate, "ssl.key.location": self.certificate}
        if self.mechanism:
            settings["sasl.mechanism"] = self.mechanism
        if self.mechanism == "OAUTHBEARER":
            settings["oauth_cb"] = lambda _: (self.secret, time.time() + 600)
        elif self.mechanism:
            settings |= {"sasl.username": self.user, "sasl.password": self.secret}
        return settings

    def java(self):
        """Returns client properties for Kafka's clients and tools, and for strom. With OAUTHBEARER, the token is in a
        file."""
        settings = {"bootstrap.servers": self.bootstrap, "security.protocol": self.protocol}
        if self.protocol.endswith("SSL"):
            settings |= {"ssl.truststore.location": self.authority, "ssl.truststore.type": "PEM"}
        if self.certificate:
            settings |= {"ssl.keystore.location": self.certificate, "ssl.keystore.type": "PEM"}
        if self.mechanism == "OAUTHBEARER":
            settings |= {
                "sasl.jaas.config": f"{JAVA_MODULES}.oauthbearer.OAuthBearerLoginModule required;",
                "sasl.login.callback.handler.class": f"{JAVA_MODULES}.oauthbearer.OAuthBearerLoginCallbackHandler",
                "sasl.oauthbearer.token.endpoint.url": pathlib.Path(self.secret).as_uri(),
            }
        elif self.mechanism:
            module = "plain.PlainLoginModule" if self.mechanism == "PLAIN" else "scram.ScramLoginModule"
            credentials = f'username="{self.user}" password="{self.secret}"'
            settings["sasl.jaas.config"] = f"{JAVA_MODULES}.{module} required {credentials};"
        return settings | ({"sasl.mechanism": self.mechanism} if self.mechanism else {})

    def json(self):
        return json.dumps(dataclasses.asdict(self))


class SecuredServer:
    """The server with its certificate authority, token issuer and users."""

    def __init__(self, form, directory):
        self.folder = pathlib.Path(directory)
        self.folder.mkdir(parents=True, exist_ok=True)
        self.authority, self.tokens = Authority(self.folder, "ca"), TokenIssuer(self.folder)
        self.every_secret = []
        self.passwords = {name: self.new_password() for name in (ADMIN, ALICE)}
        self.token_secret, self.token_file = self.new_password(), self.folder / "client.jwt"
        self.binary = os.environ.get("STROM_BIN") or servers.find_binary(True)
        self.server = servers.FORMS[form](self.binary, str(self.folder / "server"))
        self.ports = dict(zip(PROTOCOLS, range(free_base_port(), 65536)))
        self.server.settings = [f"{key}={value}" for key, value in self.settings().items()]

    def new_password(self):
        self.every_secret.append(f"secret-{uuid.uuid4().hex}")
        return self.every_secret[-1]

    def settings(self):
        """Returns the server's properties. Clients of the PLAINTEXT listener are anonymous."""
        listeners = [f"{name}://127.0.0.1:{port}" for name, port in self.ports.items()]
        users = " ".join(f'user_{name}="{password}"' for name, password in self.passwords.items())
        plain = f"{JAVA_MODULES}.plain.PlainLoginModule required {users};"
        return {
            "listeners": ",".join([f"PLAINTEXT://{self.server.bootstrap}", *listeners]),
            "strom.kafka.broker.ports": ",".join(f"{name}:{port + 50 + 10 * n}" for n, (name, port) in enumerate(self.ports.items())),
            "ssl.keystore.location": self.authority.issue("gateway"),
            "ssl.truststore.location": self.authority.certificate,
            "listener.name.ssl.ssl.client.auth": "required",
            "ssl.principal.mapping.rules": "RULE:^CN=([^,]+).*$/$1/",
            "sasl.enabled.mechanisms": ",".join(MECHANISMS),
            "listener.name.sasl_ssl.plain.sasl.jaas.config": plain,
            "listener.name.sasl_plaintext.plain.sasl.jaas.config": plain,
            "sasl.oauthbearer.jwks.endpoint.url": self.tokens.keys.as_uri(),
            "sasl.oauthbearer.expected.issuer": ISSUER,
            "sasl.oauthbearer.expected.audience": AUDIENCE,
            "listener.name.sasl_plaintext.connections.max.reauth.ms": SESSION_MS,
            "delegation.token.secret.key": self.token_secret,
            "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "super.users": f"User:{ADMIN}",
            "group.initial.rebalance.delay.ms": 0,
        }

    def start(self):
        self.server.start()
        self.add_user(ALICE, self.passwords[ALICE])

    def login(self, user, mechanism="SCRAM-SHA-512", protocol="SASL_SSL", secret=None):
        if secret is None and mechanism == "OAUTHBEARER":
            secret = self.tokens.token(user)
            self.every_secret.append(secret)
        return Login(f"127.0.0.1:{self.ports[protocol]}", protocol, str(self.authority.certificate), mechanism, user, secret or self.passwords[user])

    def certificate_login(self, user, authority=None):
        certificate = (authority or self.authority).issue(user, f"/O=Example/CN={user}")
        return Login(f"127.0.0.1:{self.ports['SSL']}", "SSL", str(self.authority.certificate), certificate=str(certificate))

    @functools.cached_property
    def admin(self):
        return self.login(ADMIN, "PLAIN")

    def properties(self, login, more=()):
        """Writes the client properties of a login, with further settings, to a new file. Returns its path."""
        path = self.folder / f"client-{uuid.uuid4().hex[:8]}.properties"
        if login.mechanism == "OAUTHBEARER":
            self.token_file.write_text(login.secret)
            login = dataclasses.replace(login, secret=str(self.token_file))
        path.write_text("".join(f"{key}={value}\n" for key, value in (login.java() | dict(more)).items()))
        return path

    def strom(self, *arguments, login=None, text="", good=True):
        """Runs a strom command, as admin by default. Returns its output, or its error messages if it must fail."""
        login = login or self.admin
        command = [self.binary, *map(str, arguments), "-b", login.bootstrap, "--command-config", self.properties(login)]
        done = subprocess.run(command, input=text, capture_output=True, text=True, timeout=60, check=False)
        shown = " ".join(command[1:4])
        expect((done.returncode == 0) == good, f"strom {shown} … exited with {done.returncode}: {(done.stdout + done.stderr)[-400:]}")
        return done.stdout if good else done.stderr

    def add_user(self, name, password=None):
        """Creates a user or changes its password."""
        password = password or self.new_password()
        self.strom("user", "add", name, "--password-file", "-", text=f"{password}\n")
        self.passwords[name] = password

    def allow(self, user, *what):
        self.strom("acl", "add", "--allow-principal", f"User:{user}", *what)


class SecuredTarget(Target):
    """The context of a check: connects to the server as admin, and can create clients with other logins."""

    def __init__(self, secured, check_name):
        super().__init__(secured.admin.bootstrap, check_name, secured.admin.librdkafka())
        self.secured, self.check_name = secured, check_name

    def client(self, login):
        """Creates a client with another login and the same prefix for topic names."""
        client = Target(login.bootstrap, self.check_name, login.librdkafka())
        client.prefix = self.prefix
        self.closers.append(client.close)
        return client

    def topic_for_alice(self, suffix=""):
        """Creates a topic, and returns its name and a group. alice may use both."""
        topic = self.topic(suffix)
        group = f"{topic}-readers"
        self.secured.allow(ALICE, "--producer", "--consumer", "--topic", topic, "--group", group)
        return topic, group

    def user(self, name):
        """Creates a user without permissions, and returns the login."""
        self.secured.add_user(self.name(name))
        return self.secured.login(self.name(name))


def register_login_checks(writes_and_reads, protocols=tuple(PROTOCOLS), mechanisms=tuple(MECHANISMS), seconds=60):
    """Registers a check for each authentication method. writes_and_reads(target, login, topic, group) runs as alice, with
    all necessary permissions."""
    for protocol in protocols:
        for mechanism in mechanisms if protocol.startswith("SASL") else [""]:

            def logs_in(target, mechanism=mechanism, protocol=protocol):
                secured = target.secured
                login = secured.login(ALICE, mechanism, protocol) if mechanism else secured.certificate_login(ALICE)
                writes_and_reads(target, login, *target.topic_for_alice())

            logs_in.__name__ = f"{mechanism or 'certificate'}_over_{protocol}".lower().replace("-", "_")
            checks.check(seconds=seconds)(logs_in)


def main(description, jobs=4, make=SecuredServer):
    """Starts a new server and runs the checks of the suite. Exits with code 1 if a check failed."""
    parser = argparse.ArgumentParser(description=description, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--form", choices=list(servers.FORMS), default="standalone")
    parser.add_argument("--dir", help="directory for data, logs and credentials, which is kept")
    parser.add_argument("--only", help="comma-separated names, or prefixes of names, of the checks to run")
    args = parser.parse_args()
    directory = args.dir or tempfile.mkdtemp(prefix="strom-secured-")
    secured = make(args.form, directory)
    server = secured.server
    try:
        secured.start()
        results = checks.run(lambda name: SecuredTarget(secured, name), jobs, args.only)
        server.stop()
        found = processes.faults(server.logs())
        results.add("FAIL" if found else "ok", "logs_without_signs_of_a_bug", 0, found[0] if found else "")
    except (RuntimeError, AssertionError) as error:
        sys.exit(f"{error}. The logs are in {directory}")
    finally:
        for name in set(server.names()) - set(server.dead()):
            server.kill(name)
    if not args.dir and not results.counts["FAIL"]:
        shutil.rmtree(directory, ignore_errors=True)
    checks.end(results)
