"""Sends requests of old protocol versions during a run. The cluster must always respond."""

import threading
import time

from chaos.cluster import stop_event
from harness import wire


class OldVersions(threading.Thread):
    """Counts the responses, but does not check them. If the server cannot encode a response, its log contains an error."""

    def __init__(self, cluster, topic, partitions):
        super().__init__(daemon=True)
        self.cluster, self.topic, self.partitions = cluster, topic, partitions
        self.responses = 0
        self.stopping = stop_event()
        self.start()

    def run(self):
        partition = 0
        while not self.stopping.is_set():
            partition = (partition + 1) % self.partitions
            try:
                with wire.Connection(self.cluster.bootstrap, 3) as connection:
                    self._send_requests(connection, partition)
            except (OSError, EOFError, wire.Closed):
                time.sleep(0.01)

    def _send_requests(self, connection, partition):
        records = [(self.topic, [(partition, wire.batch())])]
        for version in (3, 5, 7, 8):
            connection.request(wire.PRODUCE, version, wire.produce_body(records))
            self.responses += 1
        for version in (7, 8, 9, 10):
            body = wire.fetch_body(self.topic, [(partition, 0)], version=version, partition_max_bytes=100)
            connection.request(wire.FETCH, version, body)
            self.responses += 1
        partition_request = wire.string(self.topic) + wire.array([wire.i32(partition) + wire.i64(-1)])
        connection.request(wire.LIST_OFFSETS, 1, wire.i32(-1) + wire.array([partition_request]))
        connection.request(wire.METADATA, 1, wire.array([wire.string(self.topic)]))
        connection.request(wire.OFFSET_FETCH, 1, wire.string("old-versions") + wire.array([]))
        self.responses += 3

    def finish(self):
        """Returns the number of responses."""
        self.stopping.set()
        self.join(10)
        return self.responses
