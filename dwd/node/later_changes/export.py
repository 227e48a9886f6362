"""Writes the objects among the later changes to a new directory.

    OUT/changes.jsonl        every change, and for an object its metadata and its `file`, or its `error`
    OUT/buckets/BUCKET/KEY   the latest version of each key, ready to be uploaded again
    OUT/other/NUMBER         earlier versions, keys that the cluster has written since, and keys that are no file name

Invariant: a key is used as a path only if it stays inside its bucket's folder. A file appears only once it is complete.
"""

import json
import os
from collections.abc import Callable, Iterable
from contextlib import suppress
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any

import grpc

from dwd.base.errors import Conflict, Corrupt, DwError
from dwd.node.later_changes.files import ChangeKind, LaterChange, read_changes
from dwd.node.later_changes.rpc.client import ObjectHead, fetch_object
from dwd.runtime.portable import exists
from dwd.runtime.system_errors import translate_os_error

MANIFEST = "changes.jsonl"


@dataclass(slots=True)
class ExportCounts:
    """Each object counts in exactly one field."""

    in_buckets: int = 0
    in_other: int = 0
    failed: int = 0


def describe_change(change: LaterChange) -> dict[str, Any]:
    """Returns the fields that users see."""
    common = {"kind": change.kind.value, "unix_ms": change.unix_ms}
    if change.kind is ChangeKind.CONFIGURATION:
        return {**common, "what": change.what}
    content = {"size": change.size, "etag": change.etag} if change.kind is ChangeKind.OBJECT else {}
    return {**common, "bucket": change.bucket, "key": change.key, **content}


class Exporter:
    """Exports through the daemon at `channel`, and calls `on_failure` for each object that cannot be read."""

    def __init__(
        self,
        channel: grpc.aio.Channel,
        out: Path,
        customer_key: bytes,
        on_failure: Callable[[LaterChange, DwError], None],
    ) -> None:
        self._channel, self._out, self._customer_key, self._on_failure = channel, out, customer_key, on_failure
        self._counts = ExportCounts()

    async def run(self, directories: Iterable[Path]) -> ExportCounts:
        """Raises Conflict if the output directory is not empty, and NoSpace or StorageFailed."""
        try:
            self._out.mkdir(mode=0o700, parents=True, exist_ok=True)
            if any(self._out.iterdir()):
                raise Conflict("set_aside.out_exists", f"{self._out} is not empty", hint="name a new directory")
            self._out.chmod(0o700)
            with (self._out / MANIFEST).open("x") as manifest:
                for directory in directories:
                    for change in read_changes(directory):
                        details = await self._export(directory, change) if change.kind is ChangeKind.OBJECT else {}
                        manifest.write(json.dumps(describe_change(change) | details) + "\n")
            os.sync()  # the operator may dismiss the changes next
        except OSError as error:
            raise translate_os_error(error, f"writing {self._out}") from error
        return self._counts

    async def _export(self, directory: Path, change: LaterChange) -> dict[str, Any]:
        partial = self._out / ".partial"
        try:
            with partial.open("xb") as file:
                head = await fetch_object(self._channel, directory.name, change, self._customer_key, file.write)
                if file.tell() != change.size:
                    raise Corrupt("objects.size_differs", f"{file.tell()} of {change.size} bytes were read")
            return {**asdict(head), "file": str(self._place(partial, change, head).relative_to(self._out))}
        except DwError as error:
            self._counts.failed += 1
            self._on_failure(change, error)
            return {"error": error.message, "code": error.code}
        finally:
            partial.unlink(missing_ok=True)

    def _place(self, partial: Path, change: LaterChange, head: ObjectHead) -> Path:
        names = [change.bucket, *change.key.split("/")]
        is_path = not {"", ".", ".."}.intersection(names) and "/" not in change.bucket and change.key.isprintable()
        if is_path and head.latest and head.in_cluster != "newer":
            target = self._out.joinpath("buckets", *names)
            with suppress(OSError, ValueError):  # the name is too long, or is both a file and a folder
                target.parent.mkdir(parents=True, exist_ok=True)
                if not exists(target):
                    partial.rename(target)
                    self._counts.in_buckets += 1
                    return target
        self._counts.in_other += 1
        target = self._out / "other" / str(self._counts.in_other)
        target.parent.mkdir(exist_ok=True)
        return partial.rename(target)
