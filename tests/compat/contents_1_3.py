"""Stores and checks what release 1.3 added: the copy of the metadata on the devices, and stored runbooks."""

from __future__ import annotations

import json
import tempfile
from pathlib import Path

from dwd.node.metadata_copy.manifest import read_manifest
from dwd.runtime.clock import SystemClock
from dwd.runtime.os_files import OsFiles
from tests.compat.regions import Region
from tests.support.daemons.harness import until

RUNBOOK, RUNBOOK_SOURCE = "greet", "name: greet\nsteps:\n  - notify: hello\n"


def enable_metadata_copy(region: Region) -> None:
    """By default, devices on the file system of data_dir get no copy."""
    region.edit("[blocks]\n", '[blocks]\nmetadata_copy = "always"\n')


def await_metadata_copy(region: Region) -> None:
    """Waits until a device has everything that was acknowledged so far."""
    now_ms = SystemClock().unix_ms()
    region.dwctl("user", "create", "copied").good()  # only a change renews the manifest

    def is_copied() -> bool:
        manifests = (read_manifest(OsFiles(), device) for device in (region.data / "devices").iterdir())
        return any(manifest and manifest.groups and manifest.unix_ms > now_ms for manifest in manifests)

    until("the metadata is copied", is_copied)


def store_runbook(region: Region) -> None:
    with tempfile.TemporaryDirectory() as scratch:
        (file := Path(scratch) / "cluster.yaml").write_text(
            json.dumps({"runbooks": {RUNBOOK: {"source": RUNBOOK_SOURCE}}})
        )
        region.dwctl("apply", "-f", str(file), "--yes").good()


def require_runbook(region: Region) -> None:
    assert region.dwctl("runbook", "show", RUNBOOK).good().json["source"] == RUNBOOK_SOURCE
