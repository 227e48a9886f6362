"""Starts and finalizes clusters on the data of earlier releases."""

import hashlib
import json
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from tests.compat.regions import Region
from tests.support.daemons.harness import until

SHORT_CERTIFICATE = "cannot renew this node's certificate"
"""A daemon logs this when it starts with a recovered certificate, which lasts one day."""


@contextmanager
def running(regions: list[Region], *, expired: bool = False) -> Iterator[None]:
    """Runs the daemons, which must log no error. `expired` certificates are replaced as the manual says."""
    with ExitStack() as stack:
        for region in regions if expired else ():
            recover_identity(region)
        daemons = [stack.enter_context(region.daemon()) for region in regions]
        for region, daemon in zip(regions, daemons, strict=True):
            region.wait_ready(daemon)
        for region in regions if expired else ():
            issue_operator(region, f"heir-at-{region.name}")
        yield
        assert [daemon.end() for daemon in daemons] == [0] * len(daemons)
    assert [line for region in regions for line in region.errors() if SHORT_CERTIFICATE not in line] == []


def recover_identity(region: Region) -> None:
    recovered = region.dwd("recover-identity", "--clock-is-right")
    assert recovered.code == 0 or "recover.still_valid" in recovered.err  # those of 0.1.0 last until 2028


def issue_operator(region: Region, name: str) -> None:
    region.dwd("operator-issue", name, "--role", "admin", "--out", str(region.operator)).good()


def finalize(region: Region, version: int) -> None:
    if json.loads((region.data / "node.json").read_text()).get("version") != version:
        until("it is finalised", lambda: region.dwctl("upgrade", "finalize", "--yes").good())
    await_version(region, version)


def await_version(region: Region, version: int) -> None:
    """On the data of 0.1.0, the group of the audit log may be founded meanwhile. It then follows by itself."""

    def versions() -> set[int]:
        return {group["version"] for group in region.dwctl("raft", "status").good().json["groups"]}

    until(f"every group has version {version}", lambda: versions() == {version})


def hashes_of_files(root: Path) -> dict[Path, str]:
    return {path: hashlib.sha256(path.read_bytes()).hexdigest() for path in root.rglob("*") if path.is_file()}
