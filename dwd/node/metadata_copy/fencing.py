"""Discards the metadata copies on a node's devices if the cluster was recovered from quorum loss without this node.

Such a node is called fenced, and must rejoin with an empty data_dir. But a node with an empty data_dir refuses to start
while one of its devices has a metadata copy that could be restored.
"""

from __future__ import annotations

from dataclasses import replace
from functools import partial
from pathlib import Path

import structlog

from dwd.base.errors import SafetyRefused
from dwd.node.context import NodeContext
from dwd.node.metadata_copy.disk_calls import CALL_SECONDS
from dwd.node.metadata_copy.manifest import read_manifest, write_manifest
from dwd.node.metadata_copy.search import ask_devices

_log = structlog.get_logger("dwd.node")


def discard_copies_if_fenced(context: NodeContext) -> None:
    """Marks this node's metadata copies as unusable if the cluster was recovered without this node.

    This call blocks. Call it only after the copy worker has stopped.
    """
    try:
        context.epochs.require_unfenced()
    except SafetyRefused:
        devices = (device.path for device in context.settings.devices)
        _, faults = ask_devices(devices, partial(_mark_copy_superseded, context), CALL_SECONDS)
        for fault in faults:
            _log.warning("cannot discard the metadata copy", error=fault)


def _mark_copy_superseded(context: NodeContext, device: Path) -> None:
    manifest = read_manifest(context.files, device)
    if manifest is not None and manifest.node == context.identity.node_id and not manifest.superseded:
        write_manifest(context.files, device, replace(manifest, superseded=True, node_files=b"", groups=(), log=()))
