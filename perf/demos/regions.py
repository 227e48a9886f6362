"""`make demo-regions`: partitions three regions, lets them converge, loses one, and fails over and back.

Clients write in two regions throughout. Every command is shown with its output.
Exits 0 only if both regions serve every acknowledged object at the end.
"""

import argparse
import sys
import tempfile
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from pathlib import Path

from obstore.exceptions import BaseError

from perf.demos.terminal import console, content, show
from perf.harness.federation import Federation, federation, until

BUCKET = "shop"
STORING = ("eu", "us")
PAUSE_SECONDS = 0.1
PRICES = {"eu": b"tea 3.00\ncoffee 4.50\n", "us": b"tea 3.00\ncoffee 3.90\n"}


class Demo:
    """The acts, and what clients were told is stored."""

    def __init__(self, world: Federation) -> None:
        self.world = world
        self.stores = {name: world.store(name, BUCKET) for name in STORING}
        self.acknowledged: list[str] = []

    def show(self, command: str, region: str = "") -> None:
        show(self.world.folder, f"{command} --context {region}" if region else command)

    @contextmanager
    def clients(self, act: str) -> Iterator[None]:
        """Has a client write in each storing region. What is refused is not counted."""
        stop = threading.Event()

        def write(region: str) -> None:
            while not stop.wait(PAUSE_SECONDS):
                key = f"{act}/{region}/{time.monotonic_ns()}"
                with suppress(BaseError):
                    self.stores[region].put(key, content(key))
                    self.acknowledged.append(key)

        with ThreadPoolExecutor(len(STORING)) as pool:
            writers = pool.map(write, STORING)
            try:
                yield
            finally:
                stop.set()
            list(writers)

    def more_writes(self, count: int) -> None:
        wanted = len(self.acknowledged) + count
        until("clients write", lambda: len(self.acknowledged) >= wanted)

    def prove(self) -> None:
        for region in (*STORING, STORING[0]):  # what arrives can make a conflict record, which travels back
            self.world.delivered(region)
        self.show("geo verify", "eu")

    def wait_for_eu(self, field: str, value: str) -> None:
        """Waits until us says so of eu."""
        until(
            f"eu is {value}",
            lambda: self.world.dwctl("us", "region", "health", check=False)["regions"][0][field] == value,
        )

    def apart(self) -> None:
        console.rule("Clients write in eu and us; the link between them is cut")
        self.show("region list", "eu")
        with self.clients("apart"):
            self.more_writes(40)
            self.show("geo status", "eu")
            self.show("dev link cut eu us")
            for region, store in self.stores.items():
                store.put("prices.txt", PRICES[region])
                store.put("notes.txt", f"written in {region}\n".encode())
            console.print("\nBoth regions keep serving, and each writes its own prices.txt and notes.txt.")
            self.more_writes(100)
            self.show("geo status", "eu")
            console.rule("The link is restored, and matching root hashes show that the regions have converged")
            self.show("dev link heal eu us")
        self.prove()

    def conflicts(self) -> None:
        console.rule("Conflicting versions are kept for an operator to resolve")
        self.show(f"geo conflict list {BUCKET}", "eu")
        self.show(f"geo conflict show {BUCKET} prices.txt", "eu")
        self.show(f"geo conflict resolve {BUCKET} prices.txt --keep loser --yes", "eu")
        self.show(f"geo conflict resolve {BUCKET} notes.txt --keep both --yes", "eu")
        until("us has no conflict", lambda: not self.world.dwctl("us", "geo", "conflict", "list", BUCKET)["conflicts"])

    def loss(self) -> None:
        console.rule("eu fails with unreplicated writes")
        with self.clients("loss"):
            self.show("dev link cut eu us --reset")
            self.more_writes(80)
            self.show("dev kill eu")
            self.wait_for_eu("health", "unhealthy")
            self.show("region health", "us")
            self.show("failover region eu --to us --unplanned --reason 'power lost' --yes", "us")
            console.rule("eu returns and replicates those writes, and its clients fail back")
            self.show("dev link heal eu us")
            self.show("dev start eu")
            self.wait_for_eu("state", "active")
            self.wait_for_eu("health", "healthy")
            self.show("failover back eu --yes", "us")
            self.more_writes(20)
        self.show("failover history", "us")
        self.prove()

    def read_back(self) -> None:
        for region, store in self.stores.items():
            for key in (*self.acknowledged, "prices.txt"):
                if bytes(store.get(key).bytes()) != (PRICES["eu"] if key == "prices.txt" else content(key)):
                    sys.exit(f"{key} has the wrong content in {region}")
        console.print(
            f"\nAll {len(self.acknowledged)} acknowledged objects were read back in eu and us.", style="green"
        )


def main() -> None:
    argparse.ArgumentParser(description=__doc__).parse_args()
    began = time.monotonic()
    console.print("$ dwctl dev up --regions eu,us,ap --witness ap --nodes 1", style="cyan")
    with tempfile.TemporaryDirectory(prefix="dwd-demo-") as scratch, federation(Path(scratch), nodes=1) as world:
        world.bucket(BUCKET)
        demo = Demo(world)
        demo.apart()
        demo.conflicts()
        demo.loss()
        demo.read_back()
    console.print(f"Finished in {time.monotonic() - began:.0f} s.")


if __name__ == "__main__":
    main()
