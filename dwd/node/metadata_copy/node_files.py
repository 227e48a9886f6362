"""Reads and encrypts the small files of identity_dir and data_dir that the metadata copy includes.

The metadata copy is a backup of the node's metadata on its data devices. It never includes sealing.key, the node's
private key that decrypts it.
"""

from __future__ import annotations

from dataclasses import field

from dwd.base.frozen import frozen
from dwd.base.json_form import from_json, to_json
from dwd.net.keys.node_encryption import NodeKeyPair, decrypt_box, encrypt_for
from dwd.net.pki.identity import AUTHORITY_FILE, IDENTITY_FILE, NODE_FILE
from dwd.runtime.config.paths import Paths
from dwd.runtime.files import Files

_CONTEXT = b"metadata copy: node files"


@frozen
class NodeFiles:
    """File contents, by their paths relative to each directory."""

    identity: dict[str, bytes] = field(repr=False)
    data: dict[str, bytes]


def read_node_files(files: Files, paths: Paths) -> NodeFiles:
    """Reads the node's files.

    Raises StorageFailed if a required file is missing, so that a lost directory never overwrites its copy.
    """
    optional = (paths.known_devices, paths.peers, paths.addresses, paths.identity_recovery_file, paths.restore_order)
    required = (paths.keyring, *(paths.identity / name for name in (AUTHORITY_FILE, NODE_FILE, IDENTITY_FILE)))
    migrations = files.list(paths.migrations) if files.exists(paths.migrations) else []
    data = (paths.recovery, *(paths.migrations / name for name in migrations if name.endswith(".json")))
    return NodeFiles(
        identity={path.name: files.read(path) for path in (*filter(files.exists, optional), *required)},
        data={
            str(path.relative_to(paths.data)): files.read(path)
            for path in (*filter(files.exists, data), paths.data_marker)
        },
    )


def encrypt_node_files(key: NodeKeyPair, node_files: NodeFiles) -> bytes:
    return encrypt_for(key.public, to_json(node_files), context=_CONTEXT)


def decrypt_node_files(key: NodeKeyPair, box: bytes) -> NodeFiles:
    """Decrypts the files with the node's key. Raises Corrupt."""
    return from_json(NodeFiles, decrypt_box(key, box, context=_CONTEXT))
