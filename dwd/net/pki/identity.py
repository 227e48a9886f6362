"""Stores this node's identity apart from its data, so that it survives a wiped data directory.

    identity.json   format, cluster id, node id, node name; written last: without it there is no identity
    authority.pem   the certificates of the cluster's authorities: normally one, and two during a CA rotation
    node.pem        the node's private key and certificate, in one file so that a renewal replaces both at once (0600)
    sealing.key     X25519 private key, 64 hex digits; decrypts the secrets that the cluster sends this node (0600)

Invariants: `load` returns only a usable identity: it is complete, private and of the expected cluster. Its certificate
matches its key, names this node, is signed by a trusted CA, and is currently valid.

Hazard: dwd 1.0 does not check whether the cluster is too new for it. It does refuse any `format` in identity.json other
than 1, and prints that value. Once the cluster is too new for 1.0, the format is therefore set to a text such as "2
(finalised at dwd 1.1)". The rest of the file is unchanged. Later releases accept any release number in that text, so a
supervisor that is older than its daemon can still load the identity.
"""

import json
import os
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import field, replace
from functools import lru_cache
from pathlib import Path

from dwd.base.clock import Clock
from dwd.base.errors import (
    AlreadyExists,
    Corrupt,
    DwError,
    InvariantViolation,
    NotFound,
    PermissionDenied,
    StorageFailed,
    VersionRefused,
)
from dwd.base.escaping import quote_for_shell
from dwd.base.frozen import frozen
from dwd.base.ids import ClusterId, NodeId, hex_id, parse_hex_id
from dwd.base.key_modes import FIXED_MODES_HINT, is_exposed
from dwd.net.keys.node_encryption import NodeKeyPair, key_pair_of
from dwd.net.pki.credentials import Credential, check_key_matches
from dwd.net.pki.peers import check_cluster_id, check_validity, load_certificate, parse_identity
from dwd.net.pki.renewal import Life, get_validity_period
from dwd.net.pki.trust import authority_name, build_ca_bundle, find_issuer, parse_ca_bundle
from dwd.runtime import portable
from dwd.runtime.private_files import PRIVATE_DIRECTORY, write_private

FORMAT = 1
IDENTITY_FILE = "identity.json"
AUTHORITY_FILE = "authority.pem"
NODE_FILE = "node.pem"
SEALING_FILE = "sealing.key"
FILE_BYTES_MAX = 65_536
RECOVER = (
    "if this machine's clock is correct, run `dwd recover-identity` here as the daemon's user, then start the "
    "daemon; it renews its certificate automatically once it reaches the cluster"
)
RESTORE = "restore the identity directory from a backup, or empty it and join the cluster as a new node"

_FINALIZED = "2 (finalised at dwd "  # stored text
_CERTIFICATE_MARK = b"-----BEGIN CERTIFICATE-----"


@frozen
class Identity:
    """The ids, keys and certificates that identify this node."""

    node_id: NodeId
    node_name: str
    credential: Credential
    sealing: NodeKeyPair = field(repr=False)

    @property
    def cluster_id(self) -> ClusterId:
        return self.credential.cluster_id


def exists(directory: Path) -> bool:
    """Returns whether a complete identity has been written to the directory."""
    return portable.exists(directory / IDENTITY_FILE)


def create(directory: Path, identity: Identity) -> None:
    """Writes a new identity durably. Raises AlreadyExists or StorageFailed."""
    if exists(directory):
        raise AlreadyExists(
            "identity.exists",
            f"{directory} already contains a node identity",
            hint="this machine is already a node; delete the directory only to discard that node permanently",
        )
    try:
        directory.mkdir(mode=PRIVATE_DIRECTORY, parents=True, exist_ok=True)
        with suppress(PermissionError):  # a mount point may belong to root
            directory.chmod(PRIVATE_DIRECTORY)
    except OSError as error:
        raise StorageFailed("identity.not_written", f"cannot write {directory}: {error.strerror}") from error
    write_private(directory / AUTHORITY_FILE, identity.credential.authority, mode=0o644)
    write_private(directory / NODE_FILE, _encode_node_file(identity.credential))
    write_private(directory / SEALING_FILE, identity.sealing.private.hex().encode() + b"\n")
    write_private(directory / IDENTITY_FILE, _encode_identity_file(identity), mode=0o644)


def renew(directory: Path, identity: Identity, *, certificate: bytes, key: bytes, clock: Clock) -> Identity:
    """Replaces the node's certificate and key (PEM) atomically and durably."""
    renewed = replace(identity, credential=replace(identity.credential, certificate=certificate, key=key))
    _verify_identity(directory, renewed, clock)
    write_private(directory / NODE_FILE, _encode_node_file(renewed.credential))
    return renewed


def set_trusted_authorities(directory: Path, identity: Identity, authorities: Iterable[bytes]) -> Identity:
    """Durably replaces the trusted CAs (PEM). Raises Corrupt if none of them signed the node's certificate."""
    bundle = build_ca_bundle(authorities)
    trusting = replace(identity, credential=replace(identity.credential, authority=bundle))
    _verify_identity(directory, trusting, None)
    write_private(directory / AUTHORITY_FILE, bundle, mode=0o644)
    return trusting


def mark_finalized(directory: Path, series: str) -> None:
    """Records in identity.json that the upgrade to release `series` is final, so that dwd 1.0 refuses to use the file.

    An empty `series` undoes this. Raises Corrupt or StorageFailed.
    """
    path, form = directory / IDENTITY_FILE, f"{_FINALIZED}{series})" if series else FORMAT
    try:
        description = dict(json.loads(_read(path, secret=False)))
    except (ValueError, TypeError) as error:
        raise Corrupt("identity.damaged", f"{path} is damaged", hint=RESTORE) from error
    if description.get("format") != form:
        write_private(path, json.dumps(description | {"format": form}, indent=2).encode() + b"\n", mode=0o644)


def load(
    directory: Path, *, clock: Clock, cluster_id: ClusterId | None = None, although_expired: bool = False
) -> Identity:
    """Loads and validates the identity, against `cluster_id` if given. `although_expired` skips the date checks.

    Raises NotFound (no identity), PermissionDenied (a key others can read), VersionRefused (another cluster, a later
    format), Corrupt (damaged or mismatched files), Unauthenticated (certificate expired or not yet valid).
    """
    if not exists(directory):
        raise NotFound(
            "identity.missing",
            f"{directory} contains no node identity",
            hint="run `dwd init` on the first node of a cluster, and `dwd join TOKEN` on the others",
        )
    node_id, node_name, own_cluster = _read_identity_file(directory / IDENTITY_FILE)
    if cluster_id is not None and own_cluster != cluster_id:
        raise VersionRefused(
            "identity.wrong_cluster",
            f"{directory} belongs to cluster {own_cluster}, but the data belongs to cluster {cluster_id}",
            hint="point identity_dir and data_dir at the same node",
        )
    key, mark, certificate = _read(directory / NODE_FILE, secret=True).partition(_CERTIFICATE_MARK)
    identity = Identity(
        node_id=node_id,
        node_name=node_name,
        credential=Credential(
            cluster_id=own_cluster,
            authority=_read(directory / AUTHORITY_FILE, secret=False),
            certificate=mark + certificate,
            key=key,
        ),
        sealing=_load_encryption_key(directory / SEALING_FILE),
    )
    _verify_identity(directory, identity, None if although_expired else clock)
    return identity


def _verify_identity(directory: Path, identity: Identity, clock: Clock | None) -> None:
    """Verifies that the key, certificate, CA and node ID match. Checks the dates only if given a clock."""
    credential = identity.credential
    try:
        check_key_matches(credential.certificate, credential.key)
        certificate = load_certificate(credential.certificate)
        authority = find_issuer(certificate, credential.authority)
        peer = parse_identity(certificate, credential.cluster_id)
    except DwError as error:
        raise _inconsistency_error(directory, error.message) from error
    if authority is None:
        raise _inconsistency_error(directory, "the certificate was not signed by the CA")
    if peer.node_id != identity.node_id:
        raise Corrupt(
            "identity.damaged",
            f"the certificate in {directory} is for {peer}, but the identity is node/{hex_id(identity.node_id)}",
            hint=RESTORE,
        )
    if clock is not None:
        check_validity(authority, clock, what="the cluster's CA certificate", expired=RECOVER)
        check_validity(certificate, clock, what="this node's certificate", expired=RECOVER)


def _inconsistency_error(directory: Path, reason: str) -> Corrupt:
    return Corrupt("identity.damaged", f"the identity in {directory} is inconsistent: {reason}", hint=RESTORE)


def get_node_validity_period(identity: Identity) -> Life:
    """Returns the validity period of this node's certificate."""
    return get_validity_period(load_certificate(identity.credential.certificate))


def get_ca_validity_periods(identity: Identity) -> dict[str, Life]:
    """Returns the validity period of every trusted authority, by name."""
    return dict(_parse_validity_periods(identity.credential.authority))


@lru_cache(maxsize=1)
def _parse_validity_periods(bundle: bytes) -> tuple[tuple[str, Life], ...]:
    """Parses each CA's validity period. It is cached, because alerts and metrics ask every few seconds."""
    return tuple((authority_name(authority), get_validity_period(authority)) for authority in parse_ca_bundle(bundle))


def issuer_name(identity: Identity) -> str:
    """Returns the name of the authority that signed this node's certificate."""
    issuer = find_issuer(identity.credential.certificate, identity.credential.authority)
    if issuer is None:
        raise InvariantViolation("the identity's certificate was not signed by any of its CAs")
    return authority_name(issuer)


def _encode_identity_file(identity: Identity) -> bytes:
    description = {
        "format": FORMAT,
        "cluster_id": identity.cluster_id,
        "node_id": hex_id(identity.node_id),
        "node_name": identity.node_name,
    }
    return json.dumps(description, indent=2).encode() + b"\n"


def _read_identity_file(path: Path) -> tuple[NodeId, str, ClusterId]:
    try:
        description = json.loads(_read(path, secret=False))
        form = description["format"]
        name = description["node_name"]
        node_id = NodeId(parse_hex_id(description["node_id"]))
        cluster_id = check_cluster_id(description["cluster_id"])
    except (ValueError, KeyError, TypeError, DwError) as error:
        raise Corrupt("identity.damaged", f"{path} is damaged", hint=RESTORE) from error
    if form != FORMAT and not str(form).startswith(_FINALIZED):
        raise VersionRefused("identity.format", f"{path} has format {form!r}, but this dwd supports format {FORMAT}")
    if not isinstance(name, str):
        raise Corrupt("identity.damaged", f"{path} is damaged: node_name is not a string", hint=RESTORE)
    return node_id, name, cluster_id


def _load_encryption_key(path: Path) -> NodeKeyPair:
    try:
        return key_pair_of(bytes.fromhex(_read(path, secret=True).decode("ascii")))
    except ValueError as error:
        raise Corrupt("identity.damaged", f"{path} is damaged", hint=RESTORE) from error


def _encode_node_file(credential: Credential) -> bytes:
    return credential.key.rstrip() + b"\n" + credential.certificate


def _read(path: Path, *, secret: bool) -> bytes:
    try:
        descriptor = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
        try:
            mode = os.fstat(descriptor).st_mode
            if secret and is_exposed(mode, os.environ):
                raise PermissionDenied(
                    "identity.permissions",
                    f"{path} is readable by other users (mode {mode & 0o777:o})",
                    hint=f"chmod 600 {quote_for_shell(path)}; {FIXED_MODES_HINT}",
                )
            return os.read(descriptor, FILE_BYTES_MAX)
        finally:
            os.close(descriptor)
    except FileNotFoundError as error:
        raise Corrupt("identity.damaged", f"{path} is missing", hint=RESTORE) from error
    except OSError as error:
        raise StorageFailed("identity.unreadable", f"cannot read {path}: {error.strerror}") from error
