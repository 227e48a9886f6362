"""Reads and encrypts the small files in and beside identity_dir and data_dir that the metadata copy includes.

The metadata copy is a backup of the node's metadata on its data devices. It never includes sealing.key, the node's
private key that decrypts it. The devices have shares of that key instead (`key_shares`).
"""

from contextlib import suppress
from dataclasses import field
from pathlib import Path

from dwd.base.errors import DwError
from dwd.base.frozen import frozen
from dwd.base.json_form import from_json, to_json
from dwd.base.toml_text import parse_toml
from dwd.base.units import KIB
from dwd.base.user_files import read_bytes, read_text
from dwd.net.keys.node_encryption import NodeKeyPair, decrypt_box, encrypt_for
from dwd.net.pki.identity import AUTHORITY_FILE, IDENTITY_FILE, NODE_FILE
from dwd.node.blocks.device_inspection import Place
from dwd.runtime.config.paths import Paths
from dwd.runtime.files import Files
from dwd.runtime.private_files import write_private

NEIGHBOR_BYTES_MAX = 64 * KIB
_NEIGHBORS = (
    *(f"operator/{name}" for name in ("authority.pem", "operator.pem", "operator.key", "cluster.json", "s3.json")),
    ".minio",
    ".as-minio",
    ".key-id",
    ".key-digest",
)
"""What `dwd init` and `dwd quickstart` put beside identity_dir. See `dwd.node.setup.quickstart`."""
_CONTEXT = b"metadata copy: node files"


@frozen
class Places:
    """Where the node's directories were while it ran."""

    identity: Place
    data: Place


@frozen
class NodeFiles:
    """File contents, by their paths relative to each directory. Releases before 2.0 wrote only the first two fields."""

    identity: dict[str, bytes] = field(repr=False)
    data: dict[str, bytes]
    neighbors: dict[str, bytes] = field(default_factory=dict, repr=False)
    """The files in the parent of identity_dir."""
    places: Places | None = None


def read_node_files(files: Files, paths: Paths, places: Places) -> NodeFiles:
    """Reads the node's files.

    Raises StorageFailed if a required file is missing, so that a lost directory never overwrites its copy.
    """
    optional = (
        paths.known_devices,
        paths.added_devices,
        paths.peers,
        paths.addresses,
        paths.identity_recovery_file,
        paths.restore_order,
        paths.last_settings,
    )
    required = (paths.keyring, *(paths.identity / name for name in (AUTHORITY_FILE, NODE_FILE, IDENTITY_FILE)))
    neighbors = {}
    for name in _NEIGHBORS:
        with suppress(OSError):  # the owner may have moved it, or closed it to the daemon
            neighbors[name] = read_bytes(paths.identity.parent / name, bytes_max=NEIGHBOR_BYTES_MAX)
    return NodeFiles(
        identity={path.name: files.read(path) for path in (*filter(files.exists, optional), *required)},
        data={
            str(path.relative_to(paths.data)): files.read(path)
            for path in (*filter(files.exists, [paths.recovery]), paths.data_marker)
        },
        neighbors=neighbors,
        places=places,
    )


def record_settings(files: Files, paths: Paths, config: Path | None) -> None:
    """Saves the settings file in identity_dir, for the metadata copy. Ignores errors, which must not block a start.

    Comments are left out, because every manifest repeats the file.
    """
    with suppress(DwError, OSError, ValueError):
        if config is None or not config.is_file() or not files.exists(paths.identity / IDENTITY_FILE):
            return
        text = read_text(config)
        short = "".join(f"{line}\n" for line in text.split("\n") if line and not line.startswith("#"))
        content = (short if parse_toml(short) == parse_toml(text) else text).encode()
        if not files.exists(paths.last_settings) or files.read(paths.last_settings) != content:
            write_private(paths.last_settings, content)


def encrypt_node_files(key: NodeKeyPair, node_files: NodeFiles) -> bytes:
    return encrypt_for(key.public, to_json(node_files), context=_CONTEXT)


def decrypt_node_files(key: NodeKeyPair, box: bytes) -> NodeFiles:
    """Decrypts the files with the node's key. Raises Corrupt."""
    return from_json(NodeFiles, decrypt_box(key, box, context=_CONTEXT))
