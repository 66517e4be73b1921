"""Tests authentication with franz-go: client certificates and each SASL mechanism, with and without TLS."""

from client_programs import register_checks
from secured import main

from harness.tools import COMPAT

if __name__ == "__main__":
    register_checks([COMPAT / "go" / "target" / "compat", "login"])
    main(__doc__)
