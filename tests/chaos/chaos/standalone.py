"""A single process with all roles, which scenarios can kill and restart like a cluster."""

from chaos.cluster import Cluster
from harness import servers


class Standalone(Cluster):
    nodes = [("standalone", 0)]
    replication_factor = 1

    def __init__(self, directory, binary, *_, **__):
        super().__init__(directory, binary, base_port=0)
        self.server = servers.Standalone(str(self.binary), str(self.dir / "logs"))
        self.bootstrap = self.server.bootstrap

    def up(self):
        self.server.start()
        return self.bootstrap

    def pids(self):
        return {"standalone-0": self.server.process.pid} if self.server.process else {}

    def kill(self, role, n):
        self.server.kill()

    def restart(self, role, n):
        self.server.start()
