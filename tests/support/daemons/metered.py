"""One node at its defaults, whose function calls can be counted."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from perf.harness.meter import Meter
from perf.peers.single_servers import Quickstart
from tests.support.s3.second_servers import SecondServer


@contextmanager
def run_metered_node(folder: Path) -> Iterator[tuple[Meter, Any]]:
    """Runs `dwd quickstart` in `folder`, and yields its meter and an S3 client."""
    node = Quickstart(folder / "node", environment=Meter.environment(folder / "counts"))
    try:
        node.up()
        keys = {name: node.s3[name] for name in ("endpoint", "access_key", "secret_key")}
        yield Meter({"node": node.pids[0]}, folder / "counts"), SecondServer(name="dwd", **keys).client()
    finally:
        node.down()
