"""What the tools must report during an incident, after its repair, and during routine work."""

import concurrent.futures
import contextlib
import json
import time

from incident import INCIDENTS
from testbed import NOISE

BUSY_NAMED_S, GONE_S = 150, 180
# The diagnosis does not order findings by age if they began within 30 s.
NOISE_AGE_MS_MIN = 32_000


def wait(what, read, is_done, deadline):
    """Returns the value that has ended the wait. `what` describes the failure."""
    while not is_done(found := read()):
        assert time.monotonic() < deadline, f"{what}: {json.dumps(found, indent=1)}"
        time.sleep(0.5)
    return found


def after(seconds):
    return time.monotonic() + seconds


def is_noise(finding):
    return finding["kind"] in NOISE and NOISE[finding["kind"]] in finding["cause"]


def current_warnings(findings):
    """Includes old events that have become current problems again."""
    return [one for one in findings if one["severity"] != "notice" and not (is_noise(one) or one.get("is_event"))]


class Drill:
    def __init__(self, bed, is_busy, screenshots):
        self.bed, self.is_busy, self.screenshots = bed, is_busy, screenshots
        # The kinds and causes of the events that earlier incidents have left. The browser does not show `is_event`.
        self.events = set()

    def _is_old(self, finding):
        return is_noise(finding) or (finding["kind"], finding["cause"]) in self.events

    def _new_warnings(self, findings):
        return [finding for finding in findings if finding["severity"] != "notice" and not self._is_old(finding)]

    def _wait_until_over(self, noise_age_ms=0):
        """Waits until the cluster is healthy, and has no warnings but the noise and events. Notices may remain."""

        def is_over(health):
            code, findings = health
            self.events |= {(finding["kind"], finding["cause"]) for finding in findings if finding.get("is_event")}
            noise = {finding["kind"] for finding in findings if is_noise(finding)}
            is_old = any(one["kind"] == "failed-login" and is_noise(one) and (one["lasted_ms"] or 0) >= noise_age_ms for one in findings)
            return code == 0 and noise == set(NOISE) and is_old and not current_warnings(findings)

        deadline = after(GONE_S)
        wait("the last incident has not ended, or the noise is not reported", self.bed.health, is_over, deadline)
        wait("the console still shows the last incident", self.bed.shown_findings, lambda shown: not self._new_warnings(shown), deadline)

    def _first_finding(self, incident, others, findings):
        """The incident's finding, if it has exactly one, and that is first. The `others` happen at the same time."""
        own = [finding for finding in findings if incident.is_named_by(finding)]
        if len(own) != 1:
            return None

        def may_come_first(finding):
            is_old_warning = self._is_old(finding) and finding["severity"] == "warning"
            is_related = finding["kind"] in incident.related or any(other.is_named_by(finding) for other in others)
            return is_related or incident.is_minor and is_old_warning

        return own[0] if all(map(may_come_first, findings[: findings.index(own[0])])) else None

    def _limit_s(self, incidents):
        return BUSY_NAMED_S if self.is_busy else max(incident.named_s for incident in incidents)

    def _wait_until_named(self, incidents, deadline):
        """Returns the findings of the incidents in `cluster health`."""

        def described(findings):
            own = [self._first_finding(incident, incidents, findings) for incident in incidents]
            return all(finding and incident.is_described_by(finding) for incident, finding in zip(incidents, own)) and own

        return described(wait("the terminal does not name the cause first", self.bed.findings, described, deadline))

    def _wait_until_shown(self, tool, read, shown, incidents, deadline):
        def names_all(findings):
            return all(self._first_finding(incident, incidents, findings) for incident in shown)

        wait(f"{tool} does not name the cause first", read, names_all, deadline)

    def _check_tools(self, name, incidents):
        began, limit_s = time.monotonic(), self._limit_s(incidents)
        self._wait_until_named(incidents, began + limit_s)
        terminal = time.monotonic() - began
        self._wait_until_shown("the console", self.bed.shown_findings, incidents, incidents, began + limit_s)
        browser = time.monotonic() - began
        if self.screenshots:
            self.bed.shown_findings(self.screenshots / name)
            (self.screenshots / f"{name}.txt").write_text(self.bed.strom("cluster health", check=False))
        tools = [("doctor", incidents), ("top", incidents), *((one.group, [one]) for one in incidents if one.group)]
        for tool, shown in tools:
            self._wait_until_shown(tool, lambda: self.bed.findings_of(tool), shown, incidents, after(limit_s))
        return f"named after {terminal:.0f} s in the terminal and {browser:.0f} s in the browser"

    def _repair(self, incidents):
        """Begins with the last incident. The repair of one must not end the finding of another."""
        for count in range(len(incidents), 0, -1):
            remaining, incident = incidents[:count], incidents[count - 1]
            finding = self._wait_until_named(remaining, after(self._limit_s(remaining)))[-1]
            incident.repair.follow(self.bed, finding)
            incident.recovery()
        # `_wait_until_over` checks that the others have become events.
        for incident in (one for one in incidents if not one.becomes_event):
            for read in (self.bed.findings, self.bed.shown_findings):
                what = "the event is forgotten" if incident.is_event else "the finding stays after the repair"
                wait(what, read, lambda findings: any(map(incident.is_named_by, findings)) == incident.is_event, after(GONE_S))

    def run(self, name):
        self._wait_until_over(NOISE_AGE_MS_MIN)
        with contextlib.ExitStack() as stack:
            incidents = [stack.enter_context(INCIDENTS[one](self.bed)) for one in name.split("+")]
            named = self._check_tools(name, incidents)
            repaired = time.monotonic()
            self._repair(incidents)
        self._wait_until_over()
        return f"{named}, over after {time.monotonic() - repaired:.0f} s"

    def stay_healthy(self, work, exit_codes):
        self._wait_until_over()
        checks = 0
        with concurrent.futures.ThreadPoolExecutor() as threads:
            working = threads.submit(work, self.bed)
            while not working.done():
                (code, findings), (doctor_code, of_doctor) = self.bed.health(), self.bed.doctor()
                warnings = (self._new_warnings(findings + self.bed.shown_findings()) or current_warnings(findings)) + of_doctor
                assert not warnings, json.dumps(warnings, indent=1)
                assert {code, doctor_code} <= set(exit_codes), f"cluster health exits with {code}, and the doctor with {doctor_code}: {findings}"
                checks += 1
                time.sleep(0.5)
            working.result()
        return f"no warning in {checks} checks"
