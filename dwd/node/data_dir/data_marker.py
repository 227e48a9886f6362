"""Reads and writes node.json, which records a data directory's cluster, node and active cluster version.

    {"format": 1, "cluster_id": ..., "node_id": ..., "version": 17, "series": "1.0"}

The active version determines which data formats the cluster may use. It rises when an upgrade is finalized.

This file is read before any other is opened, so that a binary can refuse data that is too new for it. dwd 1.0 ignores
`version`, but it refuses any `format` except 1 and prints that value. Newer data therefore has a format like
"2 (finalised at dwd 1.1)", so that the error of dwd 1.0 explains the cause.
"""

import json
from pathlib import Path

from dwd.base.errors import Corrupt, VersionRefused
from dwd.base.frozen import frozen
from dwd.base.releases import SERIES, series_for_active_version
from dwd.runtime.files import Files

FORMAT = 2
_FIRST = SERIES[0]


@frozen
class DataMarker:
    cluster: str
    node: str
    version: int
    series: str
    """The release series of `version`, such as "1.1". It is stored for binaries too old to know that version."""


def read_marker(files: Files, path: Path) -> DataMarker:
    """Reads node.json. Raises Corrupt, StorageFailed, or VersionRefused for a newer format."""
    try:
        document = json.loads(files.read(path))
        form = int(str(document["format"]).partition(" ")[0])
        if form > FORMAT:
            message = f"{path.parent} has format {document['format']}, but this dwd supports formats up to {FORMAT}"
            raise VersionRefused("node.data_format", message, hint="run the newer dwd that wrote it")
        return DataMarker(
            cluster=document["cluster_id"],
            node=document["node_id"],
            version=int(document.get("version", _FIRST.version)),
            series=str(document.get("series", _FIRST.name)),
        )
    except (ValueError, KeyError, TypeError) as error:
        raise Corrupt("node.data_marker", f"cannot read {path}") from error


def write_marker(files: Files, path: Path, *, cluster: str, node: str, version: int) -> None:
    """Writes node.json durably. Raises StorageFailed."""
    series = series_for_active_version(version).name
    form = f"{FORMAT} (finalised at dwd {series})" if version > _FIRST.version else 1  # stored text
    content = {"format": form, "cluster_id": cluster, "node_id": node, "version": version, "series": series}
    files.write_durably(path, json.dumps(content).encode() + b"\n")
