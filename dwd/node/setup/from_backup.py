"""`dwd init --from-backup`: checks that the backup is readable before the new cluster is created."""

import asyncio
import os
import tempfile
from collections.abc import Mapping
from pathlib import Path

from dwd.base.errors import InvalidArgument
from dwd.base.ids import Stamp
from dwd.base.json_form import from_json, to_json
from dwd.base.user_files import read_keys
from dwd.features.backup.core.saved_control import SavedControl, SavedRemote
from dwd.features.backup.repository.earlier_state import EarlierStates, offer_earlier_state
from dwd.features.backup.repository.identities import Identity, read_identity
from dwd.features.backup.repository.salvage.files import open_despite_damage
from dwd.features.backup.repository.salvage.reader import SalvageReader
from dwd.features.backup.repository.targets.locations import open_target, read_aws_config
from dwd.features.backup.restore.bootstrap import ORIGIN, BootstrapSpec
from dwd.features.backup.restore.core.spec import RestoreSpec, parse_spec
from dwd.features.backup.restore.planner import require_first_buckets
from dwd.features.backup.restore.source import requested_view
from dwd.meta.core.control.remotes import AUTHORITY_BYTES_MAX
from dwd.meta.core.control.rows import KeySource, RemoteRow
from dwd.net.keys.remote_keys import encode_remote_keys
from dwd.objects.s3client.credentials import read_host_credentials
from dwd.runtime.clock import SystemClock

REMOTE = "backup-origin"
_S3 = "s3://"


def build_restore_request(location: str, identity: Path | None, options: Mapping[str, str], *, nodes: int) -> bytes:
    """Returns the serialized restore request, which contains secrets. `options` are extra restore arguments.

    Raises InvalidArgument, NotFound, PermissionDenied, Corrupt.
    """
    if not location or identity is None:
        hint = "run dwd init --from-backup LOCATION --identity FILE"
        raise InvalidArgument("restore.arguments", "a restore needs a repository and its identity file", hint=hint)
    all_options = {"repo": ORIGIN, "accounts": "true", **options}
    arguments = {name: value for name, value in all_options.items() if value}
    secret = asyncio.run(_read_repository_secret(location, read_identity(identity), parse_spec(arguments)))
    remote = _make_remote() if location.startswith(_S3) else None
    location = f"{REMOTE}:{location.removeprefix(_S3)}" if remote else str(Path(location).absolute())
    return to_json(BootstrapSpec(location=location, secret=secret, arguments=arguments, nodes=nodes, remote=remote))


async def _read_repository_secret(location: str, identity: Identity, spec: RestoreSpec) -> bytes:
    async with open_target(location) as target:
        scratch = Path(tempfile.gettempdir())
        earlier = EarlierStates(location=location, target=target, key=identity, scratch=scratch, clock=SystemClock())
        async with offer_earlier_state(earlier.advise):
            repository = await open_despite_damage(target, identity, scratch=scratch)
            control = await (await requested_view(SalvageReader(repository), spec)).control()
        if spec.first:
            require_first_buckets(spec, from_json(SavedControl, control))
        return repository.key.secret


def _make_remote() -> SavedRemote:
    """Returns the address and keys of the backup's S3 server, from this machine's AWS settings.

    They are saved with the restore request, so that every node can reach that server.
    """
    profile, server, _ = read_aws_config()
    keys, bundle = read_host_credentials(profile), os.environ.get("AWS_CA_BUNDLE")
    authority = read_keys(Path(bundle)) if bundle and not server.endpoint.startswith("http://") else b""
    if len(authority) > AUTHORITY_BYTES_MAX:
        hint = "keep only the server's CA in the file; the system CAs are always trusted"
        raise InvalidArgument("remote.certificate", "the file in AWS_CA_BUNDLE is too large", hint=hint)
    row = RemoteRow(
        name=REMOTE,
        endpoint=server.endpoint,
        region=server.region,
        virtual_host=server.virtual_host,
        authority=authority,
        source=KeySource.STORED,
        profile="",
        access_key=keys.access_key,
        sealed_keys=b"",
        changed=Stamp(0),
        changed_by="init",
    )
    return SavedRemote(row=row, keys=encode_remote_keys(keys.secret_key, keys.session_token))
