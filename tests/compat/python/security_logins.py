"""Checks of authentication: certificates and each SASL mechanism, with and without TLS, and the errors of rejected
clients."""

import dataclasses
import subprocess
import time

from checks import check, equal, expect, wait_for
from confluent_kafka import KafkaError
from secured import ALICE, Login, register_login_checks
from target import kafka_error, poll_messages

from harness import tools
from harness.authority import Authority, TokenIssuer

VALUES = [b"value %d" % n for n in range(10)]
AUTHENTICATION, NO_CONNECTION = [KafkaError._AUTHENTICATION], [KafkaError._TRANSPORT, KafkaError._SSL]


def writes_and_reads(target, login, topic, group):
    client = target.client(login)
    client.send_ok(topic, VALUES)
    reader = client.consumer(group)
    reader.subscribe([topic])
    equal([message.value() for message in poll_messages(reader, len(VALUES))], VALUES, "messages read")


register_login_checks(writes_and_reads)


@check()
def kcat_logs_in_with_the_installed_librdkafka(target):
    tools.require("kcat")
    topic, _ = target.topic_for_alice()
    for mechanism in ("SCRAM-SHA-256", "SCRAM-SHA-512"):
        login = target.secured.login(ALICE, mechanism)
        settings = [f"-X{key}={value}" for key, value in login.librdkafka().items()]
        command = ["kcat", "-b", login.bootstrap, *settings, "-t", topic]
        for way, text, wanted in (("-P", f"{mechanism}\n", ""), ("-Ceqo-1", "", f"{mechanism}\n")):
            done = subprocess.run([*command, way], input=text, capture_output=True, text=True, timeout=30, check=False)
            equal((done.returncode, done.stdout), (0, wanted), f"kcat {way} with {mechanism}, which printed {done.stderr[-200:]!r}")


def authentication_error(target, login):
    """Returns the first error of a client whose authentication fails."""
    errors = []
    producer = target.client(login).producer(error_cb=errors.append)

    def other_than_brokers_down():
        producer.poll(0.05)
        return [error for error in errors if error.code() != KafkaError._ALL_BROKERS_DOWN]

    return wait_for("an error", other_than_brokers_down)[0]


def assert_rejected(target, login, codes, text):
    error = authentication_error(target, login)
    expect(error.code() in codes, f"unexpected error code: {error}")
    expect(text in error.str(), f"{text!r} is not in {error.str()!r}")


@check()
def wrong_passwords_and_unknown_users_get_the_same_error(target):
    for mechanism, text in (
        ("PLAIN", "Authentication failed: Invalid username or password"),
        ("SCRAM-SHA-256", "Authentication failed during authentication due to invalid credentials with SASL mechanism SCRAM-SHA-256"),
        ("SCRAM-SHA-512", "Authentication failed during authentication due to invalid credentials with SASL mechanism SCRAM-SHA-512"),
    ):
        for user in (ALICE, "nobody"):
            assert_rejected(target, target.secured.login(user, mechanism, secret="wrong"), AUTHENTICATION, text)


@check()
def foreign_and_expired_tokens_are_rejected(target):
    secured = target.secured
    other_issuer = TokenIssuer(secured.folder, "other-issuer").token(ALICE)
    expired = secured.tokens.token(ALICE, iat=int(time.time()) - 900, exp=int(time.time()) - 300)
    other_audience = secured.tokens.token(ALICE, aud="elsewhere")
    for token in (other_issuer, expired, other_audience):
        assert_rejected(target, secured.login(ALICE, "OAUTHBEARER", secret=token), AUTHENTICATION, "invalid_token")


@check()
def unauthenticated_clients_get_no_metadata(target):
    for protocol in ("SASL_PLAINTEXT", "SASL_SSL"):
        client = target.client(Login(target.secured.login(ALICE, protocol=protocol).bootstrap, "PLAINTEXT", ""))
        # The client connects again and again, so its time can run out during a request or between two.
        error = kafka_error(lambda: client.admin.list_topics(timeout=2))
        expect(error.code() in (KafkaError._TRANSPORT, KafkaError._TIMED_OUT), f"unexpected error of the {protocol} listener: {error}")


@check()
def servers_and_clients_verify_certificates(target):
    secured = target.secured
    other = Authority(secured.folder, "other")
    login = dataclasses.replace(secured.login(ALICE), authority=str(other.certificate))
    assert_rejected(target, login, NO_CONNECTION, "certificate verify failed")
    # OpenSSL does not send a certificate that was not issued by one of the server's trusted authorities.
    assert_rejected(target, secured.certificate_login("mallory", other), NO_CONNECTION, "certificate required")
    assert_rejected(target, dataclasses.replace(secured.certificate_login("carol"), certificate=""), NO_CONNECTION, "certificate required")
