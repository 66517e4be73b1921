"""An object store that fails, hangs, throttles and answers with errors."""

from chaos import s3_server
from chaos.everything.run import Fault


class StoreFaults(Fault):
    name, lane, probability = "store-faults", "store", 0.6

    def inject(self) -> None:
        fault = s3_server.Fault(self.rng.choice(s3_server.FAULTS), self.rng.choice([0.1, 0.5, 1.0]))
        seconds = self.rng.choice([0.5, 1.0, 2.0, 4.0])
        self.run.log(f"object store: {fault.kind} for {fault.share:.0%} of the requests, for {seconds} s")
        self.run.store.fault = fault
        self.run.calm.wait(seconds)
        self.run.store.fault = None
