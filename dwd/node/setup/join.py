"""`dwd join TOKEN`: adds this machine to a running cluster.

The node's id and keys are saved before the cluster is contacted, so an interrupted join is retried as the same node.
The identity is written last, which completes the join.
"""

import json
import os
from collections.abc import Mapping
from dataclasses import field
from pathlib import Path

from dwd.api.admin.join_request import JoiningNode
from dwd.api.admin.rpc.join_client import ask_to_join
from dwd.base.clock import Clock, Rng
from dwd.base.errors import AlreadyExists, Corrupt, DwError
from dwd.base.frozen import frozen
from dwd.base.ids import ID_BITS, NodeId, hex_id, parse_hex_id
from dwd.meta.core.control.rows import Domain, NodeAddresses
from dwd.meta.core.versions import NEWEST
from dwd.net.keys.keyring import decrypt_keyring
from dwd.net.keys.node_encryption import NodeKeyPair, key_pair_of, new_key_pair
from dwd.net.pki import identity as identities
from dwd.net.pki.credentials import Credential, generate_key_and_csr
from dwd.net.pki.identity import Identity
from dwd.net.pki.tokens import cluster_of_token, decode_token
from dwd.net.pki.trust import authority_names
from dwd.node.config.cluster_values import NODE_SETTINGS, is_given
from dwd.node.config.drafts import change_config, list_joining_values
from dwd.node.config.running import save_cluster_texts
from dwd.node.config.settings import Settings
from dwd.node.data_dir.ownership import become_owner
from dwd.node.data_dir.paths import paths_of, save_peers
from dwd.node.membership.removal import require_not_removed
from dwd.runtime import portable
from dwd.runtime.config.paths import Paths
from dwd.runtime.config.values import Address
from dwd.runtime.os_files import OsFiles
from dwd.runtime.private_files import write_private


@frozen
class _Pending:
    """The saved state of a join in progress."""

    node: NodeId
    request: bytes
    key: bytes = field(repr=False)
    sealing: NodeKeyPair = field(repr=False)


def find_peer(token_text: str, clock: Clock) -> Address:
    """Returns the address of the node that issued the token. Raises InvalidArgument."""
    return Address.parse(decode_token(token_text, clock=clock).addresses[0])


def prepare_machine(
    settings: Settings, config: Path | None, environment: Mapping[str, str], token_text: str, *, s3: str, clock: Clock
) -> Settings:
    """Writes the addresses of a node that is about to join, and returns its settings.

    Root then becomes the owner of the node's directory, so that the service can read the identity. Raises whatever
    `change_config` and `become_owner` raise.
    """
    if not identities.exists(settings.node.identity_dir):
        values = list_joining_values(settings, find_peer(token_text, clock)) | ({"listen.s3": s3} if s3 else {})
        settings = change_config(config, values, environment) if values else settings
    if os.geteuid() == 0 and portable.is_dir(home := settings.node.identity_dir.parent):
        become_owner(home)
    return settings


async def join(settings: Settings, token_text: str, *, clock: Clock, rng: Rng) -> Identity:
    """Joins the token's cluster and returns the node's identity. A repeated call returns the same identity.

    Raises InvalidArgument (token), AlreadyExists (a node of another cluster, or the name is taken), PermissionDenied
    (token used or unknown), Unavailable (no node answers).
    """
    paths = paths_of(settings)
    if identities.exists(paths.identity):
        return _load_joined_identity(paths, token_text, clock)
    token = decode_token(token_text, clock=clock)
    pending = _load_or_start_join(paths, rng)
    newcomer = JoiningNode(
        node=pending.node,
        name=settings.node.name,
        request=pending.request,
        sealing_key=pending.sealing.public,
        addresses=NodeAddresses(
            grpc=str(settings.advertise), s3=str(settings.listen.s3), admin=str(settings.listen.admin)
        ),
        domain=Domain(region=settings.node.region, zone=settings.node.zone, rack=settings.node.rack),
        version_newest=NEWEST,
        own_settings=frozenset(name for name in NODE_SETTINGS if is_given(settings, name)),
    )
    admitted = await ask_to_join(token, newcomer)
    has_known_authority = set(authority_names(token.credential.authority)) <= set(authority_names(admitted.authority))
    if admitted.cluster != token.cluster_id or not has_known_authority:
        raise Corrupt(
            "join.other_cluster", "the response came from a different cluster than the one that issued the token"
        )
    decrypt_keyring(pending.sealing, admitted.sealed_keyring)  # fails the join if it cannot be decrypted
    credential = Credential(
        cluster_id=admitted.cluster,
        authority=admitted.authority,
        certificate=admitted.certificate,
        key=pending.key,
    )
    write_private(paths.keyring, admitted.sealed_keyring)
    save_peers(OsFiles(), paths, admitted.nodes)
    save_cluster_texts(paths, dict(admitted.settings))
    identity = Identity(
        node_id=pending.node, node_name=settings.node.name, credential=credential, sealing=pending.sealing
    )
    identities.create(paths.identity, identity)
    paths.pending_join_file.unlink(missing_ok=True)
    return identity


def _load_joined_identity(paths: Paths, token_text: str, clock: Clock) -> Identity:
    """Returns the identity of a node that has already joined.

    Raises AlreadyExists if it belongs to another cluster than the token, and SafetyRefused if it was removed.
    """
    cluster, saved = cluster_of_token(token_text), identities.load(paths.identity, clock=clock)
    if saved.cluster_id != cluster:
        raise AlreadyExists(
            "node.already_initialised",
            f"{paths.identity} contains a node identity of cluster {saved.cluster_id}, but the token is for {cluster}",
            hint="start the existing node with `dwd run`, or use a separate identity_dir and data_dir for the new node",
        )
    require_not_removed(OsFiles(), paths, saved)
    return saved


def _load_or_start_join(paths: Paths, rng: Rng) -> _Pending:
    """Returns the join in progress, or starts one."""
    if portable.exists(paths.pending_join_file):
        try:
            document = json.loads(paths.pending_join_file.read_text())
            return _Pending(
                node=NodeId(parse_hex_id(document["node_id"])),
                request=document["request"].encode(),
                key=document["key"].encode(),
                sealing=key_pair_of(bytes.fromhex(document["sealing"])),
            )
        except (ValueError, KeyError, TypeError, DwError) as error:
            raise Corrupt(
                "join.state_damaged",
                f"cannot read {paths.pending_join_file}",
                hint="delete the file and join with a new token",
            ) from error
    csr, sealing = generate_key_and_csr(), new_key_pair()
    pending = _Pending(node=NodeId(rng.bits(ID_BITS)), request=csr.request, key=csr.key, sealing=sealing)
    document = {
        "node_id": hex_id(pending.node),
        "request": pending.request.decode(),
        "key": pending.key.decode(),
        "sealing": sealing.private.hex(),
    }
    write_private(paths.pending_join_file, json.dumps(document).encode())
    return pending
