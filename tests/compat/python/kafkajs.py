"""Tests authentication with kafkajs over TLS: client certificates, PLAIN and SCRAM."""

from client_programs import register_checks
from secured import main

from harness.tools import COMPAT

if __name__ == "__main__":
    program = ["node", COMPAT / "node" / "login.js"]
    register_checks(program, protocols=["SSL", "SASL_SSL"], mechanisms=["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"])
    main(__doc__)
