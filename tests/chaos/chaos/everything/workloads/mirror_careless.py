"""An operator who runs the commands of a mirror too early, twice and in the wrong order, and never with --force.

Each command must refuse or lose nothing. So the other checks expect what they expect without this operator.
"""

import re

from chaos.everything.mirror_checker import SOURCE
from chaos.everything.run import Workload
from chaos.everything.workloads.mirror import NAME, Mirror
from chaos.everything.workloads.mirror_producers import PlainWriter

Command = list[str]
# A command in a message, with its topics and flags.
ADVICE = re.compile(rf"strom mirror ([a-z-]+) {NAME}(?: --topics ([\w.,-]+))?((?: --[a-z-]+)*)")
WAITING = {"promote", "revert", "move-registry"}
CONFIRMED = WAITING | {"delete", "recopy"}


class CarelessOperator(Workload):
    name, needs, probability = "mirror-careless", ("mirror", "mirror-plain"), 0.4

    def start(self) -> None:
        self.mirror = self.run.workload(Mirror)
        self.writer = PlainWriter(self.mirror, SOURCE)
        self.run.spawn(self.name, self.operate, self.run.calm)

    def operate(self) -> None:
        mirror, done = self.mirror, set[str]()
        while not self.run.calm.wait(self.rng.uniform(0.1, 0.5)):
            with mirror.operating:
                commands = self.after_the_switch() if mirror.is_switched() else self.before_the_switch()
                # Each command gets its turn before one is repeated.
                done = set() if done >= commands.keys() else done
                done.add(name := self.rng.choice(sorted(commands.keys() - done)))
                for _ in range(self.rng.choice([1, 1, 2])):
                    self.execute(commands[name], {command[0] for command in commands.values() if "--cancel" not in command})
        with mirror.operating:
            if not mirror.is_switched():
                mirror.wait("waiting promotions are cancelled", lambda: mirror.command("promote", "--all", "--cancel") is not None)

    def at_any_time(self) -> dict[str, Command]:
        return {
            "create": ["create", *self.rng.choice([[], ["--standby"], ["--forward-writes"]])],
            "describe": ["describe", "--partitions"],
            "recopy": ["recopy", "--all"],
            "move-registry": ["move-registry", "--wait", "1s"],
            "cancel a promotion": ["promote", "--all", "--cancel"],
            "cancel a revert": ["revert", "--all", "--cancel"],
        }

    def before_the_switch(self) -> dict[str, Command]:
        """Producers still write to the source."""
        mirror, rng = self.mirror, self.rng
        for topic, partition in mirror.partitions():
            self.writer.write(self.writer.add(topic, partition, 1))
        promotions = {
            f"promote {topic.name}": ["promote", "--topics", topic.name, "--wait", rng.choice(["1s", "20s"])]
            for topic in mirror.topics
        }
        return self.at_any_time() | promotions | {
            "revert": ["revert", "--all", "--wait", "1s"], "delete": ["delete"],
            "promote all": ["promote", "--all", "--wait", "1s"], "check": ["check", "--require-ready"],
        }

    def after_the_switch(self) -> dict[str, Command]:
        topics = ["--topics", ",".join(topic.name for topic in self.mirror.topics), "--wait", "1s"]
        revert = {} if self.mirror.forwards else {"revert": ["revert", *topics]}
        return self.at_any_time() | revert | {"promote": ["promote", *topics]}

    def execute(self, command: Command, verbs: set[str]) -> None:
        """Also follows the advice that the command prints, unless that would rightly switch a topic or end the mirror."""
        in_use = {topic.name for topic in self.mirror.topics}
        for verb, topics, options in dict.fromkeys(ADVICE.findall(self.attempt(command))):
            if verb in verbs and "--force" not in options and not (topics and in_use.isdisjoint(topics.split(","))):
                self.attempt([verb, *["--topics", topics] * bool(topics), *options.split(), *["--wait", "1s"] * (verb in WAITING)])

    def attempt(self, command: Command) -> str:
        run, verb = self.run, command[0]
        done = self.mirror.attempt(*command, *["--yes"] * (verb in CONFIRMED))
        run.log(f"careless: strom mirror {' '.join(command[:5])}: exit code {done.returncode}")
        run.figures["careless_refusals" if done.returncode else "careless_successes"] += 1
        if "--require-ready" in command and not done.returncode:
            run.violation("mirror.ready-too-early", "strom mirror check reports ready, although producers use the source")
        return done.stdout + done.stderr
