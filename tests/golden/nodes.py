"""The directories of a node as a release left them when it was killed: what every later tree has to open.

    python -m tests.golden.nodes    # makes that of the tagged release; once made, it never changes

Its keys guard nothing: the cluster lived for some seconds, on loopback.
"""

import json
import signal
import tarfile
import tempfile
from pathlib import Path
from typing import Any

from dwd.runtime.clock import SystemClock
from dwd.runtime.journal.segments import HEADER_BYTES
from perf.upgrade.wheels import TAGGED, export_commit, tagged_commit
from tests.support.daemons.clients import client_at, content
from tests.support.daemons.harness import until
from tests.support.daemons.install import Node

HERE = Path(__file__).parent
RELEASES = sorted(path.name.removeprefix("node-").removesuffix(".tar.xz") for path in HERE.glob("node-*.tar.xz"))
assert RELEASES
BUCKET = "golden"
SIZES = {"empty": 0, "inline": 300, "small": 40_000, "large": 300_000}


def body(key: str) -> bytes:
    """It repeats itself, so that the archive stays small."""
    return (content(key, 1_000) * 300)[: SIZES[key]]


def unpack(release: str, root: Path) -> dict[str, Any]:
    """Writes data/ and identity/ below `root`. Returns when they were made, and the key for S3."""
    with tarfile.open(HERE / f"node-{release}.tar.xz") as archive:
        archive.extraction_filter = tarfile.tar_filter
        archive.extractall(root)
    facts: dict[str, Any] = json.loads((root / "golden.json").read_text())
    return facts


def _make(scratch: Path) -> None:
    (source := scratch / "source").mkdir()
    export_commit(tagged_commit(), source)
    node = Node(scratch / "node", source=source)
    node.init()
    with node.daemon() as daemon:
        node.wait_ready(daemon)
        s3 = client_at(node.s3_settings(), f"http://{node.s3}")
        s3.create_bucket(Bucket=BUCKET)
        s3.put_bucket_versioning(Bucket=BUCKET, VersioningConfiguration={"Status": "Enabled"})
        for key in SIZES:
            until(f"{key} is stored", lambda key=key: s3.put_object(Bucket=BUCKET, Key=key, Body=body(key)))  # type: ignore[misc]
    with node.daemon() as daemon:  # the first stop filled the databases; what follows is only in their logs
        node.wait_ready(daemon)
        for key in SIZES:
            until(f"{key} is stored", lambda key=key: s3.put_object(Bucket=BUCKET, Key=key, Body=body(key)))  # type: ignore[misc]
        daemon.end(signal.SIGKILL)
    for journal in (*node.data.glob("log/*.log"), *node.data.glob("devices/*/volumes/*")):
        written = journal.read_bytes().rstrip(b"\0")  # the rest was only allocated
        journal.write_bytes(written + bytes(-len(written) % HEADER_BYTES))
    facts = {"unix_ms": SystemClock().unix_ms(), "s3": node.s3_settings()}
    (node.root / "golden.json").write_text(json.dumps(facts))
    with tarfile.open(HERE / f"node-{TAGGED}.tar.xz", "x:xz") as archive:
        for name in ("data", "identity", "golden.json"):
            archive.add(node.root / name, name)


if __name__ == "__main__":
    with tempfile.TemporaryDirectory(prefix="golden-") as directory:
        _make(Path(directory))
