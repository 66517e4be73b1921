"""An operator who runs the commands of a mirror too early, twice and in the wrong order, and never with --force.

Each command must refuse or lose nothing. So the other checks expect what they expect without this operator.
"""

import concurrent.futures
import re

from chaos.everything.commands import execute
from chaos.everything.mirror_checker import SOURCE
from chaos.everything.run import Workload
from chaos.everything.workloads.mirror import NAME, Mirror
from chaos.everything.workloads.mirror_producers import PlainWriter

Command = list[str]
# A command in a message, with its topics and flags.
ADVICE = re.compile(rf"strom mirror ([a-z-]+) {NAME}(?: --topics ([\w.,-]+))?((?: --[a-z-]+)*)")
WAITING = {"promote", "revert", "move", "move-registry"}
CONFIRMED = WAITING | {"append-late", "delete", "recopy"}
# Advice to run these needs a decision: a mode, the records to give up, or a group.
DECISIONS = {"alter", "failover", "move"}
READ_ONLY = {"check", "describe", "plan"}


class CarelessOperator(Workload):
    name, needs, probability = "mirror-careless", ("mirror", "mirror-plain"), 0.4

    def start(self) -> None:
        self.mirror = self.run.workload(Mirror)
        self.writer = PlainWriter(self.mirror, SOURCE)
        # Older binaries lack some commands.
        self.verbs = set(re.findall(r"^  ([a-z][a-z-]+)  ", execute(self.run, "mirror", "--help"), re.MULTILINE))
        # The values of `is_switched` for which `rush` has run.
        self.rushed: set[bool] = set()
        self.run.spawn(self.name, self.operate, self.run.calm)

    def operate(self) -> None:
        mirror, done = self.mirror, set[str]()
        while not self.run.calm.wait(self.rng.uniform(0.1, 0.5)):
            with mirror.operating:
                if mirror.is_switched() not in self.rushed:
                    self.rush()
                    continue
                commands = self.commands(self.rng.choice(["1s", "20s"]))
                # Each command gets its turn before one is repeated.
                done = set() if done >= commands.keys() else done
                done.add(name := self.rng.choice(sorted(commands.keys() - done)))
                for _ in range(self.rng.choice([1, 1, 2])):
                    self.execute(commands[name], commands)
        with mirror.operating:
            if not mirror.is_switched():
                mirror.wait("waiting promotions are cancelled", lambda: mirror.command("promote", "--all", "--cancel") is not None)

    def recovered(self) -> None:
        if self.mirror.is_switched() and True not in self.rushed:
            self.rush()

    def rush(self) -> None:
        """Runs all commands that can change something at once. One by one, most would get no turn in a short run."""
        self.rushed.add(self.mirror.is_switched())
        # Until a leader has seen the first write, `promote --all` rightly promotes the partitions without records.
        commands = [each for name, each in self.commands("1s").items() if each[0] not in READ_ONLY and name != "promote all"]
        with concurrent.futures.ThreadPoolExecutor(len(commands)) as pool:
            list(pool.map(self.attempt, self.rng.sample(commands, len(commands))))

    def commands(self, promotion_wait: str) -> dict[str, Command]:
        commands = self.after_the_switch() if self.mirror.is_switched() else self.before_the_switch(promotion_wait)
        return {name: command for name, command in commands.items() if command[0] in self.verbs}

    def at_any_time(self) -> dict[str, Command]:
        return {
            "create": ["create", *self.rng.choice([[], ["--standby"], ["--forward-writes"]])],
            "append-late": ["append-late", "--all"],
            "plan": ["plan"],
            "alter": ["alter", "--standby", str(self.mirror.is_standby).lower()],
            "failover without a confirmation": ["failover", "--all", "--wait", "1s"],
            "move": self.move(),
            "move back": self.move("--back"),
            "describe": ["describe", "--partitions"],
            "recopy": ["recopy", "--all"],
            "move-registry": ["move-registry", "--wait", "1s"],
            "cancel a promotion": ["promote", "--all", "--cancel"],
            "cancel a revert": ["revert", "--all", "--cancel"],
        }

    def move(self, *options: str) -> Command:
        return ["move", "--group", self.rng.choice(self.mirror.groups), *options, "--wait", "1s"]

    def confirmed_move(self, *options: str) -> Command:
        """As a refusal recommends, the operator names a topic that the application writes to, and confirms the plan."""
        return self.move(*options, "--no-others", "--topics", self.rng.choice(self.mirror.topics).name)

    def before_the_switch(self, promotion_wait: str) -> dict[str, Command]:
        """Producers still write to the source."""
        mirror = self.mirror
        for topic, partition in mirror.partitions():
            self.writer.write(self.writer.add(topic, partition, 1))
        promotions = {
            f"promote {topic.name}": ["promote", "--topics", topic.name, "--wait", promotion_wait]
            for topic in mirror.topics
        }
        return self.at_any_time() | promotions | {
            "revert": ["revert", "--all", "--wait", "1s"], "delete": ["delete"],
            "promote all": ["promote", "--all", "--wait", "1s"], "check": ["check", "--require-ready"],
            "confirmed move": self.confirmed_move(), "confirmed move back": self.confirmed_move("--back"),
        }

    def after_the_switch(self) -> dict[str, Command]:
        topics = ["--topics", ",".join(topic.name for topic in self.mirror.topics), "--wait", "1s"]
        revert = {} if self.mirror.forwards else {"revert": ["revert", *topics], "confirmed move back": self.confirmed_move("--back")}
        return self.at_any_time() | revert | {"promote": ["promote", *topics], "confirmed move": self.confirmed_move()}

    def execute(self, command: Command, allowed: dict[str, Command]) -> None:
        """Also follows the advice that the command prints, unless that would rightly switch a topic or end the mirror."""
        verbs = {each[0] for each in allowed.values() if "--cancel" not in each} - DECISIONS
        in_use = {topic.name for topic in self.mirror.topics}
        for verb, topics, options in dict.fromkeys(ADVICE.findall(self.attempt(command))):
            if verb in verbs and "--force" not in options and not (topics and in_use.isdisjoint(topics.split(","))):
                self.attempt([verb, *["--topics", topics] * bool(topics), *options.split(), *["--wait", "1s"] * (verb in WAITING)])

    def attempt(self, command: Command) -> str:
        run, verb = self.run, command[0]
        done = self.mirror.attempt(*command, *["--yes"] * (verb in CONFIRMED))
        run.log(f"careless: strom mirror {' '.join(command)}: exit code {done.returncode} {' '.join(done.stderr.split())[-200:]}")
        run.figures["careless_refusals" if done.returncode else "careless_successes"] += 1
        if "--require-ready" in command and not done.returncode:
            run.violation("mirror.ready-too-early", "strom mirror check reports ready, although producers use the source")
        return done.stdout + done.stderr
