"""`dwd init`: creates a new cluster on its first node.

It generates the cluster ID, the CA, the cluster's keys, the first operator and the first access key. It saves them in
an encrypted file, and neither needs nor starts a daemon. The first `dwd run` creates the control group (the Raft
group for cluster-wide state) and commits them to it.
"""

import base64
import json
import secrets
from dataclasses import field
from datetime import timedelta
from pathlib import Path
from typing import Any

from dwd.base.clock import Clock, Rng
from dwd.base.errors import AlreadyExists, Corrupt, InvalidArgument
from dwd.base.frozen import frozen
from dwd.base.ids import ID_BITS, ClusterId, NodeId, hex_id
from dwd.features.backup.restore.core.spec import RESTORE_CONTEXT
from dwd.meta.core.control.operators import FOUNDER
from dwd.meta.core.control.presplit import initial_shards
from dwd.net.keys.access_keys import AccessKey, encrypt_secret, new_access_key
from dwd.net.keys.keyring import encrypt_keyring, new_keyring
from dwd.net.keys.node_encryption import decrypt_box, encrypt_for, new_key_pair
from dwd.net.pki import identity as identities
from dwd.net.pki.authority import create_authority, encrypt_authority_key
from dwd.net.pki.credentials import Credential, generate_key_and_csr
from dwd.net.pki.identity import Identity
from dwd.net.pki.peers import parse_identity
from dwd.node.config.running import save_cluster_texts
from dwd.node.config.settings import Settings
from dwd.node.data_dir.paths import paths_of
from dwd.node.metadata_copy.search import require_nothing_to_restore
from dwd.objects.iam.stand_in import FIRST_SETTINGS
from dwd.runtime import portable
from dwd.runtime.config.paths import Paths
from dwd.runtime.os_files import OsFiles
from dwd.runtime.private_files import write_private

BOOTSTRAP_CONTEXT = b"cluster bootstrap"
FIRST_USER = "admin"


@frozen
class Bootstrap:
    """The initial cluster state, which `dwd init` saves and the first `dwd run` commits.

    The fields whose names start with "sealed" are already encrypted.
    """

    cluster_name: str
    authority_certificate: bytes
    sealed_authority_key: bytes
    keyring_version: int
    sealed_keyring: bytes
    default_profile: str
    user: str
    access_key: str
    sealed_secret: bytes
    shards: int = 1
    """The initial number of shards. Older files lack this field, which implies a single shard."""
    operator_key: bytes = b""
    """The SHA-256 of the first operator's public key. It is empty in older files."""
    operator_expires_unix_ms: int = 0
    minio_compatible: bool = False
    as_minio: bool = False
    """Whether the store stands in for MinIO. See `dwd.objects.iam.stand_in`."""


@frozen
class Initialised:
    """The details of a new cluster that `dwd init` prints."""

    cluster: ClusterId
    node: NodeId
    operator_dir: Path
    access_key: AccessKey = field(repr=False)


def initialise(
    settings: Settings,
    *,
    cluster_name: str,
    operator_dir: Path,
    clock: Clock,
    rng: Rng,
    shards: int = 1,
    restore: bytes = b"",
    minio_compatible: bool = False,
    as_minio: bool = False,
    first_key: AccessKey | None = None,
) -> Initialised:
    """Makes this machine the first node of a new cluster. `restore` is a restore request for the first run.

    Raises AlreadyExists if it is already a node, and SafetyRefused if its devices have a store's metadata. Also raises
    InvalidArgument or StorageFailed.
    """
    paths = paths_of(settings)
    initial_shards(shards)
    _require_devices(settings)
    _require_new_node(settings, paths)
    cluster = ClusterId(secrets.token_hex(16))
    node = NodeId(rng.bits(ID_BITS))
    authority = create_authority(cluster, clock=clock)
    csr = generate_key_and_csr()
    host, lasting = settings.advertise.host, timedelta(minutes=settings.identity.certificate_minutes)
    certificate = authority.sign_node(csr.request, node, clock=clock, names=(host,), lasting=lasting)
    ring, sealing, key = new_keyring(), new_key_pair(), first_key or new_access_key()
    sealed_ring = encrypt_keyring(ring, sealing.public)
    operator_lifetime = timedelta(minutes=settings.identity.operator_certificate_minutes)
    operator = authority.issue_operator(FOUNDER, clock=clock, lasting=operator_lifetime)
    founder = parse_identity(operator.certificate, cluster)
    bootstrap = Bootstrap(
        cluster_name=cluster_name,
        authority_certificate=authority.certificate,
        sealed_authority_key=encrypt_authority_key(ring, authority),
        keyring_version=ring.active_version,
        sealed_keyring=sealed_ring,
        default_profile=settings.s3.default_profile,
        user=FIRST_USER,
        access_key=key.id,
        sealed_secret=encrypt_secret(ring, key),
        shards=shards,
        operator_key=founder.key,
        operator_expires_unix_ms=founder.expires_unix_ms,
        minio_compatible=minio_compatible or as_minio,
        as_minio=as_minio,
    )
    credential = Credential(cluster_id=cluster, authority=authority.certificate, certificate=certificate, key=csr.key)
    _write_bootstrap_files(paths, sealing.public, bootstrap, restore)
    write_private(paths.keyring, sealed_ring)
    _write_operator_directory(operator_dir, settings, cluster_name, node, operator, key)
    identity = Identity(node_id=node, node_name=settings.node.name, credential=credential, sealing=sealing)
    identities.create(paths.identity, identity)
    return Initialised(cluster=cluster, node=node, operator_dir=operator_dir, access_key=key)


def load_bootstrap(paths: Paths, identity: Identity) -> Bootstrap | None:
    """Reads the initial state that `dwd init` saved, or returns None once it has been committed. Raises Corrupt."""
    if not portable.exists(paths.bootstrap):
        return None
    try:
        document = json.loads(decrypt_box(identity.sealing, paths.bootstrap.read_bytes(), context=BOOTSTRAP_CONTEXT))
        values: dict[str, Any] = document["plain"]
        values |= {name: base64.b64decode(value) for name, value in document["bytes"].items()}
        return Bootstrap(**values)
    except (ValueError, KeyError, TypeError) as error:
        raise Corrupt("node.bootstrap_damaged", f"cannot read {paths.bootstrap}") from error


def _require_devices(settings: Settings) -> None:
    if settings.arbiter.enabled:
        raise InvalidArgument(
            "node.arbiter_first",
            "an arbiter cannot create a cluster, because it has no devices",
            hint="run `dwd init` on a machine that stores data, and `dwd join` here",
        )


def _require_new_node(settings: Settings, paths: Paths) -> None:
    if identities.exists(paths.identity):
        raise AlreadyExists(
            "node.already_initialised",
            f"{paths.identity} already contains a node identity",
            hint="start the node with `dwd run`, or use other directories for a second cluster",
        )
    require_nothing_to_restore(settings, OsFiles())


def _write_bootstrap_files(paths: Paths, public: bytes, bootstrap: Bootstrap, restore: bytes) -> None:
    write_private(paths.bootstrap, encrypt_for(public, _encode(bootstrap), context=BOOTSTRAP_CONTEXT))
    if bootstrap.as_minio:
        save_cluster_texts(paths, FIRST_SETTINGS)
    if restore:
        write_private(paths.restore_order, encrypt_for(public, restore, context=RESTORE_CONTEXT))
    else:  # an interrupted init may have left one
        paths.restore_order.unlink(missing_ok=True)


def _encode(bootstrap: Bootstrap) -> bytes:
    values = {name: getattr(bootstrap, name) for name in Bootstrap.__dataclass_fields__}
    blobs = {name: base64.b64encode(v).decode() for name, v in values.items() if isinstance(v, bytes)}
    plain = {name: v for name, v in values.items() if not isinstance(v, bytes)}
    return json.dumps({"plain": plain, "bytes": blobs}).encode()


def _write_operator_directory(
    folder: Path, settings: Settings, name: str, node: NodeId, operator: Credential, key: AccessKey
) -> None:
    """Writes the operator's certificate, the first access key, and the cluster.json that dwctl reads."""
    write_private(folder / "authority.pem", operator.authority)
    write_private(folder / "operator.pem", operator.certificate)
    write_private(folder / "operator.key", operator.key)
    s3 = {"access_key": key.id, "secret_key": key.secret, "region": settings.s3.region}
    scheme = "https" if settings.tls.s3_certificate else "http"
    document = {
        "cluster": name,
        "s3": {"endpoint": f"{scheme}://{settings.listen.s3}", "endpoints": [f"{scheme}://{settings.listen.s3}"], **s3},
        "operator": {"authority": "authority.pem", "certificate": "operator.pem", "key": "operator.key"},
        "nodes": [
            {
                "id": hex_id(node),
                "name": settings.node.name,
                "region": settings.node.region,
                "zone": settings.node.zone,
                "grpc": str(settings.advertise),
                "s3": str(settings.listen.s3),
                "admin": str(settings.listen.admin),
                "data_dir": str(settings.node.data_dir),
            }
        ],
    }
    write_private(folder / "cluster.json", json.dumps(document, indent=2).encode() + b"\n")
    write_private(folder / "s3.json", json.dumps(s3).encode() + b"\n")
