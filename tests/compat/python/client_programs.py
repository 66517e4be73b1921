"""Runs client programs in other languages with each authentication method. Each program is run as PROGRAM
LOGIN-AS-JSON TOPIC GROUP. It writes ten records, and prints the records that it reads."""

import subprocess

import secured
from checks import check, equal, expect

LINES = [f"line {n}" for n in range(10)]


def register_checks(program, **which):
    """Registers a check for each authentication method, and one for a wrong password."""

    def run(login, topic, group):
        command = [*map(str, program), login.json(), topic, group]
        return subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)

    def writes_and_reads(_, *login_topic_group):
        done = run(*login_topic_group)
        expect(done.returncode == 0, f"the program exited with {done.returncode}: {done.stderr[-400:]}")
        equal(done.stdout.splitlines(), LINES, "lines read")

    secured.register_login_checks(writes_and_reads, **which)

    @check()
    def a_wrong_password_is_reported(target):
        done = run(target.secured.login(secured.ALICE, "SCRAM-SHA-256", secret="wrong"), *target.topic_for_alice())
        expect(done.returncode == 1, f"the program exited with {done.returncode}: {done.stdout}")
        expect("invalid credentials" in done.stderr, f"the program printed {done.stderr[-400:]}")
