"""Makes contexts that call with a token instead of a certificate."""

from __future__ import annotations

import json
import tempfile
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING

from dwctl.context import ClusterContext, read_cluster
from dwctl.credentials import read_authority
from dwctl.files import write_whole
from dwctl.session import connected
from dwd.base.errors import AlreadyExists, StorageFailed

if TYPE_CHECKING:
    from dwd.pb.admin.v1.operators_pb2 import WhoAmIReply


def log_in(addresses: Sequence[str], authority: Path, word: str, folder: Path) -> WhoAmIReply:
    """Writes a context into `folder` once the cluster has accepted the token. Raises DwError."""
    if (folder / "cluster.json").exists() and read_cluster(folder / "cluster.json").token is None:
        raise AlreadyExists(
            "context.exists", f"{folder} holds an operator's context", hint="give --out a new directory"
        )
    document = {
        "nodes": [{"id": address, "grpc": address} for address in addresses],
        "operator": {"authority": "authority.pem", "token": "token"},
    }
    files = {
        "authority.pem": read_authority(authority).decode(),
        "token": word,
        "cluster.json": json.dumps(document, indent=2) + "\n",
    }
    try:
        folder.parent.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(dir=folder.parent) as scratch:
            for name, content in files.items():
                write_whole(Path(scratch, name), content, mode=0o600)
            who = who_am_i(read_cluster(Path(scratch, "cluster.json")))
            folder.mkdir(mode=0o700, exist_ok=True)
            for name in files:
                Path(scratch, name).replace(folder / name)
    except OSError as error:
        raise StorageFailed(
            "context.unwritable", f"cannot write {folder}: {error.strerror}", hint="give --out a directory of yours"
        ) from error
    return who


def who_am_i(cluster: ClusterContext) -> WhoAmIReply:
    with connected(cluster) as client:
        return client.ask(client.operators.WhoAmI, client.operators_pb.WhoAmIRequest())
