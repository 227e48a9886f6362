"""Implements `dwd operator-issue`, which replaces an operator's expired or lost certificate.

The command authenticates to the local daemon with the node's private key, which already grants all the node's rights.
The daemon signs the certificate, and records that in its log and in the cluster's list of operators. If the output
directory already has an operator key, that key is reused. Otherwise a new one is generated.
"""

import json
from pathlib import Path
from typing import Any

from dwd.api.admin.rpc.issue_client import OperatorGrant, ask_for_operator
from dwd.base.clock import Clock
from dwd.base.errors import DwError, Unavailable
from dwd.base.frozen import frozen
from dwd.base.ids import hex_id
from dwd.base.user_files import read_keys, read_text
from dwd.net.pki import identity as identities
from dwd.net.pki.credentials import build_csr, generate_key_and_csr
from dwd.node.config.settings import Settings
from dwd.node.data_dir.paths import paths_of
from dwd.runtime import portable
from dwd.runtime.private_files import write_private


@frozen
class IssuedDirectory:
    """The operator directory that was written, and the certificate that was issued."""

    directory: Path
    admitted: OperatorGrant


async def issue_operator_certificate(
    settings: Settings, name: str, role: str, out: Path, *, clock: Clock
) -> IssuedDirectory:
    """Obtains a certificate for an operator, and writes the files that dwctl needs to connect into `out`.

    An empty `role` keeps the operator's current one. Raises NotFound (no node here), Unavailable (the daemon is
    stopped), InvalidArgument, Conflict, or SafetyRefused (the last admin would be demoted).
    """
    identity = identities.load(paths_of(settings).identity, clock=clock)
    key_file = out / "operator.key"
    if portable.exists(key_file):
        key = read_keys(key_file)
        request = build_csr(key)
    else:
        csr = generate_key_and_csr()
        key, request = csr.key, csr.request
    try:
        admitted = await ask_for_operator(
            identity.credential, identity.node_id, str(settings.advertise), name=name, role=role, request=request
        )
    except Unavailable as error:
        raise Unavailable(
            error.code,
            error.message,
            hint=(
                "start this node's daemon first, for example with `systemctl start --no-block dwd`; it needs no "
                f"quorum, but must be reachable at {settings.advertise}"
            ),
        ) from error
    here = {hex_id(identity.node_id): _list_own_addresses(settings)}
    document: dict[str, Any] = {
        "cluster": admitted.cluster_name,
        "operator": {"authority": "authority.pem", "certificate": "operator.pem", "key": "operator.key"},
        "nodes": [{**place, **here.get(place["id"], {}), "data_dir": ""} for place in admitted.nodes]
        or [{"id": hex_id(identity.node_id), "name": identity.node_name, "grpc": str(settings.advertise)}],
    }
    write_private(key_file, key)
    write_private(out / "authority.pem", admitted.authority)
    write_private(out / "operator.pem", admitted.certificate)
    existing = _read_dwctl_context(out / "cluster.json")
    document = existing or document
    if admitted.local_until_unix_ms:
        document = {
            **document,
            "first_node": {"grpc": str(settings.advertise), "until_unix_ms": admitted.local_until_unix_ms},
        }
    if document != existing:
        write_private(out / "cluster.json", json.dumps(document, indent=2).encode() + b"\n")
    return IssuedDirectory(directory=out, admitted=admitted)


def _list_own_addresses(settings: Settings) -> dict[str, str]:
    """Returns this node's addresses from its settings, which may be newer than those that the cluster lists."""
    addresses = {"grpc": settings.advertise, "s3": settings.listen.s3, "admin": settings.listen.admin}
    return {name: str(address) for name, address in addresses.items() if address.port}


def _read_dwctl_context(path: Path) -> dict[str, Any] | None:
    """Returns dwctl's connection settings, if the file already holds some.

    Such a file is kept, since it may have more details than a new one would.
    """
    try:
        document = json.loads(read_text(path))
    except OSError, ValueError, DwError:
        return None
    return document if isinstance(document, dict) and "operator" in document else None
