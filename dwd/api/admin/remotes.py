"""Manages remotes, which are external S3 servers that the cluster connects to.

Their secret keys are encrypted before they are stored, and are never shown again.
"""

import re
import ssl
from dataclasses import field, replace

import structlog

from dwd.api.admin.context import AdminContext
from dwd.api.admin.points import REMOTE_CHECKS
from dwd.api.admin.reservations import list_reservations
from dwd.api.admin.storage_classes import forget_tiers, require_unused_tiers
from dwd.base import gates
from dwd.base.errors import DwError, InvalidArgument, NotFound
from dwd.base.frozen import frozen
from dwd.base.ids import CONTROL_GROUP
from dwd.base.notifications import MINIO_WEBHOOK, WEBHOOK_KEYS
from dwd.meta.core.command_versions import version_needed_error
from dwd.meta.core.control.commands import RemoveRemote, SetRemote, SetSetting
from dwd.meta.core.control.queries import ListRemotes
from dwd.meta.core.control.rows import KeySource, RemoteRow
from dwd.net.http.tls import client_context
from dwd.net.keys.remote_keys import encrypt_remote_keys
from dwd.objects.s3client.core.address import AWS_REGION, normalize_endpoint
from dwd.objects.s3client.core.requests import Request
from dwd.objects.transfer.mirrors import list_mirrors
from dwd.objects.transfer.remote_features import feature_settings
from dwd.objects.transfer.remote_routes import forget_route, record_route
from dwd.objects.transfer.remotes import temporary_keys_error

_REGION = re.compile(r"[a-z0-9-]{1,32}")
_BUCKET = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,254}")
_KEY = re.compile(r"[!-~]{1,128}")
_TOKEN = re.compile(r"[!-~]{1,4096}")
"""Matches printable ASCII without spaces, which is safe in an HTTP header."""
_AUTHORIZATION = re.compile(r"(([!-~]{1,64} )?[!-~]{1,4096})?")
_PATH = re.compile(r"(?!.*#)[!-~]{1,700}")
_ORIGIN = re.compile(r"([A-Za-z]+://)?[^/?#]*")
_log = structlog.get_logger("dwd.admin")


@frozen
class RemoteSpec:
    """The requested settings of a remote.

    An existing remote keeps its endpoint and region if they are empty here, and the settings that are None. A new
    remote without an endpoint uses AWS.
    """

    name: str
    endpoint: str
    region: str
    virtual_host: bool | None
    authority: bytes | None
    source: KeySource
    profile: str = ""
    access_key: str = ""
    secret_key: str = field(default="", repr=False)
    session_token: str = field(default="", repr=False)


def parse_source(name: str) -> KeySource:
    """Parses the name of a credential source. Raises InvalidArgument."""
    sources = {source_name(source): source for source in KeySource}
    if name not in sources:
        raise InvalidArgument(
            "remote.source", f"the credential source must be one of {', '.join(sources)}, not {name[:32]!r}"
        )
    return sources[name]


def source_name(source: KeySource) -> str:
    return source.name.lower()


async def set_remote(context: AdminContext, spec: RemoteSpec, *, by: str) -> RemoteRow:
    """Creates or updates a remote. Raises InvalidArgument or Busy.

    Raises Conflict meta.remote_in_use if the endpoint would change while the old server still stores blocks.
    """
    check_remote(spec)
    spec = replace(spec, endpoint=normalize_address(spec.endpoint, spec.access_key) if spec.endpoint else "")
    existing = next((row for row in await list_remotes(context) if row.name == spec.name), None)
    if spec.source is KeySource.ROLE and context.meta.version(CONTROL_GROUP) < gates.REMOTE_OPTIONS:
        raise version_needed_error("a remote that uses the node's role", gates.REMOTE_OPTIONS)
    if existing is not None:
        spec = _merge_with_existing(spec, existing)
    if existing is not None and spec.session_token:
        await _require_no_lasting_work(context, existing)
    if existing is not None and spec.endpoint != existing.endpoint:
        await require_unused_by_features(context, spec.name)
        _ = await require_unused_tiers(context, spec.name)
    origin, _ = _split_address(spec.endpoint and normalize_address(spec.endpoint, spec.access_key))
    sealed = b""
    if spec.source is KeySource.STORED:
        ring = context.keyring()
        sealed = encrypt_remote_keys(ring, spec.name, secret_key=spec.secret_key, session_token=spec.session_token)
    command = SetRemote(
        name=spec.name,
        endpoint=spec.endpoint,
        region=spec.region or AWS_REGION,
        virtual_host=bool(spec.virtual_host),
        authority=spec.authority or b"",
        source=spec.source,
        profile=spec.profile,
        access_key=spec.access_key,
        sealed_keys=sealed,
        changed_by=by,
    )
    await context.meta.control(command, deadline=context.deadline())
    _log.info("remote set", remote=spec.name, endpoint=origin or "AWS", by=by)
    stored = await find_remote(context, spec.name)
    if existing is None or existing.endpoint != stored.endpoint:
        await record_route(context.meta, stored, deadline=context.deadline())
    return stored


async def _require_no_lasting_work(context: AdminContext, row: RemoteRow) -> None:
    """Raises InvalidArgument if lasting keys that are in use would be replaced. Temporary ones may be refreshed."""
    if row.source is KeySource.STORED and context.remotes.decrypt_stored_keys(row.name).session_token:
        return
    used = {reservation.remote for reservation in await list_reservations(context) if not reservation.is_retired}
    if row.name in used | {mirror.spec.between.remote for mirror in list_mirrors(context.meta.view)}:
        raise temporary_keys_error(row.name)


def normalize_address(url: str, access_key: str) -> str:
    """Normalizes a remote's address. A webhook's keeps its path and query. Raises InvalidArgument remote.endpoint."""
    origin, path = _split_address(url)
    if not path.strip("/") or ("@" in path and access_key not in WEBHOOK_KEYS):
        return normalize_endpoint(url)
    if access_key not in WEBHOOK_KEYS:
        hint = f"leave out the bucket; for a webhook, use the access key {' or '.join(sorted(WEBHOOK_KEYS))}"
        raise InvalidArgument("remote.endpoint", "an address with a path is not a valid S3 endpoint", hint=hint)
    if not _PATH.fullmatch(path):
        message = "a webhook's path has up to 700 ASCII characters, without spaces or #"
        raise InvalidArgument("remote.endpoint", message, hint="percent-encode other characters")
    return f"{normalize_endpoint(origin)}/{path.removeprefix('/')}"


def _split_address(url: str) -> tuple[str, str]:
    """Returns the scheme with the host, and the rest."""
    rest = _ORIGIN.sub("", url, count=1)
    return url.removesuffix(rest), rest


async def list_remotes(context: AdminContext) -> tuple[RemoteRow, ...]:
    """Returns all remotes, sorted by name."""
    return (await context.meta.read(ListRemotes(), deadline=context.deadline())).remotes


async def find_remote(context: AdminContext, name: str) -> RemoteRow:
    """Returns the remote with this name. Raises NotFound."""
    for row in await list_remotes(context):
        if row.name == name:
            return row
    raise NotFound(
        "meta.no_such_remote", f"remote {name[:64]!r} not found", hint="run `dwctl remote list` to list remotes"
    )


async def fetch_policy(context: AdminContext, name: str, bucket: str) -> str:
    """Returns the policy of a remote's bucket, or "" if it has none.

    Raises InvalidArgument, NotFound and the server's errors.
    """
    if not _BUCKET.fullmatch(bucket):
        raise InvalidArgument("remote.bucket", f"{bucket[:64]!r} is not a valid bucket name")
    executor = (await context.remotes.bucket(name, bucket)).executor
    try:
        answer = await executor.ask(Request(method="GET", query=(("policy", ""),)))
    except DwError as error:
        if error.fields.get("s3_code") == "NoSuchBucketPolicy":
            return ""
        raise
    return answer.document.decode(errors="replace")


async def remove_remote(context: AdminContext, name: str, *, by: str) -> None:
    """Removes an unused remote and its settings. Raises NotFound, Conflict meta.remote_in_use or Busy."""
    await require_unused_by_features(context, name)
    remote_tiers = await require_unused_tiers(context, name)
    await context.meta.control(RemoveRemote(name=name), deadline=context.deadline())
    await forget_tiers(context, remote_tiers)
    await forget_route(context.meta, name, deadline=context.deadline())
    for setting in feature_settings(context.meta.view.topology(), name):
        _ = await context.meta.control(SetSetting(name=setting, value=""), deadline=context.deadline())
    _log.info("remote removed", remote=name, by=by)


async def is_redirection(context: AdminContext, spec: RemoteSpec) -> bool:
    """Returns whether the remote could lead to other buckets afterwards. A server may give each account its own."""
    old = next((row for row in await list_remotes(context) if row.name == spec.name), None)
    if old is None:
        return True  # a restored repository may name it already
    if spec.endpoint:
        spec = replace(spec, endpoint=normalize_address(spec.endpoint, spec.access_key))
    spec = _merge_with_existing(spec, old)
    names = ("endpoint", "region", "virtual_host", "authority", "source", "profile", "access_key")
    return any(getattr(spec, name) != getattr(old, name) for name in names)


def _merge_with_existing(spec: RemoteSpec, existing: RemoteRow) -> RemoteSpec:
    """Keeps the connection settings that `spec` omits."""
    return replace(
        spec,
        endpoint=spec.endpoint or existing.endpoint,
        region=spec.region or existing.region,
        virtual_host=existing.virtual_host if spec.virtual_host is None else spec.virtual_host,
        authority=existing.authority if spec.authority is None else spec.authority,
    )


def check_remote(spec: RemoteSpec) -> None:
    if spec.region and _REGION.fullmatch(spec.region) is None:
        raise InvalidArgument(
            "remote.region", f"{spec.region[:40]!r} is not a valid region name", hint="use a name such as eu-west-1"
        )
    stored = spec.source is KeySource.STORED
    if stored and spec.access_key == MINIO_WEBHOOK:
        if not _AUTHORIZATION.fullmatch(spec.secret_key):
            hint = "give the token in printable ASCII, alone or after a scheme such as Bearer"
            raise InvalidArgument("remote.keys", "the webhook's token is not valid", hint=hint)
    elif stored and not (_KEY.fullmatch(spec.access_key) and _KEY.fullmatch(spec.secret_key)):
        raise InvalidArgument("remote.keys", "a remote requires an access key and a secret key", hint="see --help")
    if spec.session_token and _TOKEN.fullmatch(spec.session_token) is None:
        raise InvalidArgument("remote.keys", "the session token is not valid")
    if not stored and (spec.access_key or spec.secret_key):
        raise InvalidArgument("remote.keys", "cannot store credentials for a remote that gets them from the nodes")
    if (spec.source is KeySource.PROFILE) != bool(spec.profile):
        raise InvalidArgument(
            "remote.profile",
            "a profile name is required if, and only if, the credentials come from a profile on the nodes",
        )
    check_authority(spec.authority or b"")


def check_authority(authority: bytes) -> None:
    """Raises InvalidArgument unless `authority` is empty or holds PEM certificates."""
    if authority:
        try:
            _ = client_context(authority)
        except (ssl.SSLError, ValueError) as error:
            raise InvalidArgument("remote.authority", "the CA file does not contain a PEM certificate") from error


async def require_unused_by_features(context: AdminContext, name: str) -> None:
    for check in await REMOTE_CHECKS.load_active(context):
        await check(context, name)
