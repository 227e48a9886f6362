"""Reads and validates the environment variables that tell `dwd quickstart` what to set up.

Invariant: errors never quote the access key's variables, because any of them may hold the secret by mistake.
"""

from collections.abc import Mapping
from pathlib import Path

from dwd.api.admin.remotes import RemoteSpec
from dwd.api.admin.users import check_imported_key
from dwd.base.errors import InvalidArgument
from dwd.base.frozen import frozen
from dwd.base.user_files import read_secret
from dwd.net.keys.access_keys import AccessKey
from dwd.node.config.quickstart_variables import APPLY, BUCKETS, FILE_SUFFIX, KEY_ID, KEY_SECRET
from dwd.objects.core.names import NEW_BUCKET_NAME

_DOWNLOAD = ("GetBucketLocation", "ListBucket", "GetObject")
_PARTS = ("ListBucketMultipartUploads", "ListMultipartUploadParts", "AbortMultipartUpload")
_UPLOAD = ("GetBucketLocation", "PutObject", "DeleteObject", *_PARTS)
ANONYMOUS_ACTIONS = {"none": (), "download": _DOWNLOAD, "upload": _UPLOAD, "public": (*_DOWNLOAD, *_UPLOAD[1:])}
"""What each level of `mc anonymous set` allows."""


@frozen
class DesiredState:
    key: AccessKey | None = None
    buckets: tuple[str, ...] = ()
    file: Path | None = None
    webhooks: tuple[RemoteSpec, ...] | None = None
    """The webhook targets of `dwd server`, which replace those of its earlier starts."""
    volumes: tuple[Path, ...] = ()
    """The directories of `dwd server`, whose subdirectories become buckets."""
    anonymous: tuple[tuple[str, str], ...] = ()
    """Pairs of a bucket and its key in `ANONYMOUS_ACTIONS`. They apply when the bucket is created."""


def read_desired_state(environment: Mapping[str, str]) -> DesiredState:
    """Parses the quickstart variables. Raises InvalidArgument, which names the invalid one."""
    file = Path(environment[APPLY]).absolute() if environment.get(APPLY) else None
    return DesiredState(
        key=read_key(environment, KEY_ID, KEY_SECRET), buckets=read_buckets(environment, BUCKETS), file=file
    )


def read_key(environment: Mapping[str, str], id_variable: str, secret_variable: str) -> AccessKey | None:
    """Returns the key in two variables or their files, or None if neither is set. Raises InvalidArgument."""
    key_id, secret = _read_value(environment, id_variable), _read_value(environment, secret_variable)
    if key_id is None and secret is None:
        return None
    if not key_id or not secret:
        hint = f"set both {id_variable} and {secret_variable}"
        raise _variable_error(f"{secret_variable if key_id else id_variable} is empty or not set", hint)
    key = AccessKey(id=key_id, secret=secret)
    try:
        check_imported_key(key)
    except InvalidArgument as error:
        if error.code == "key.bad_secret":
            raise _variable_error(f"{secret_variable} is not valid", error.message) from None
        raise _variable_error(f"{id_variable} is not valid", f"allowed: {error.fields['allowed']}") from None
    return key


def _read_value(environment: Mapping[str, str], variable: str) -> str | None:
    """Returns the stripped value of the variable, or the first line of the file that its `_FILE` variant names."""
    value, file_variable = environment.get(variable), variable + FILE_SUFFIX
    if not environment.get(file_variable):
        return value and value.strip()
    if value:
        raise _variable_error(f"both {variable} and {file_variable} are set", "unset one of them")
    try:
        return read_secret(Path(environment[file_variable]))
    except OSError as error:
        hint = "name a file that this user can read, and that contains only the value"
        raise _variable_error(f"cannot read the file in {file_variable}: {error.strerror}", hint) from None


def read_buckets(environment: Mapping[str, str], variable: str) -> tuple[str, ...]:
    names = tuple(environment.get(variable, "").replace(",", " ").split())
    for name in names:
        try:
            NEW_BUCKET_NAME.check(name)
        except InvalidArgument as error:
            message = f"{name[:64]!r} in {variable} is not a valid bucket name"
            raise _variable_error(message, f"allowed: {error.fields['allowed']}") from None
    return names


def _variable_error(message: str, hint: str) -> InvalidArgument:
    return InvalidArgument("quickstart.variable", message, hint=hint)
