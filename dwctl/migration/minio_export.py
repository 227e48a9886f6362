"""Reads the archives that `mc admin cluster iam export` and `mc admin cluster bucket export` write.

Source: MinIO's handlers ExportIAM and ExportBucketMetadataHandler, as of its release of 2025-01-20.
"""

import json
import stat
import zipfile
import zlib
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import field
from datetime import UTC, datetime
from pathlib import Path, PurePosixPath
from typing import Any

from dwctl.files import convert_file_errors
from dwd.base.errors import InvalidArgument
from dwd.base.frozen import frozen
from dwd.base.parse_limits import count_values
from dwd.base.units import MIB, format_bytes
from dwd.base.user_files import decode, read_bytes
from dwd.base.zip_files import UnsupportedArchive, open_zip

BYTES_MAX = 256 * MIB
"""The maximum unpacked size of an export."""
VALUES_MAX = 3_000_000
"""The most JSON values in one file of an export. A service account takes about 30."""
DIRECTORY_BYTES_MAX = 64 * MIB
"""The limit on the archive's list of files. A bucket takes about 500 bytes of it."""
BUCKET_FILES = frozenset(
    {
        "bucket-encryption.xml",
        "bucket-targets.json",
        "lifecycle.xml",
        "notification.xml",
        "object-lock.xml",
        "policy.json",
        "quota.json",
        "replication.xml",
        "tagging.xml",
        "versioning.xml",
    }
)


@frozen
class Key:
    """An access key from a MinIO export.

    The key is either the credentials of the user `parent`, or a service account of that user. `policy` restricts what a
    service account may do.
    """

    id: str
    secret: str = field(repr=False)
    parent: str
    enabled: bool
    expires_unix_ms: int = 0
    policy: object = None
    is_expiry_known: bool = True
    """Whether the export says when the key expires. MinIO has exported the expiry only since April 2024."""


@frozen
class Group:
    members: tuple[str, ...]
    enabled: bool


@frozen
class IamExport:
    """A parsed MinIO IAM export.

    `of_users` and `of_groups` map each user or group to the names of its attached policies. `of_others` does the same
    for LDAP and OIDC users.
    """

    users: tuple[Key, ...]
    service_accounts: tuple[Key, ...]
    groups: Mapping[str, Group]
    policies: Mapping[str, object]
    of_users: Mapping[str, tuple[str, ...]]
    of_groups: Mapping[str, tuple[str, ...]]
    of_others: Mapping[str, tuple[str, ...]]


def read_iam(path: Path) -> IamExport:
    """Parses an IAM export. Raises InvalidArgument."""
    with _translate_errors(path, "mc admin cluster iam export"):
        files = {name.name: text for name, text in _read_files(path).items()}

        def parse_entries(name: str) -> dict[str, Any]:
            try:
                return dict(json.loads(files[f"{name}.json"]) or {})
            except json.JSONDecodeError as error:
                raise KeyError(f"valid JSON in {name}.json, line {error.lineno}, column {error.colno}") from None

        def parse_attachments(name: str) -> dict[str, tuple[str, ...]]:
            listed = {holder: entry["policy"].split(",") for holder, entry in parse_entries(name).items()}
            return {
                holder: names
                for holder, policies in listed.items()
                if (names := tuple(filter(None, map(str.strip, policies))))
            }

        return IamExport(
            users=tuple(
                Key(id=name, secret=_require_text(entry["secretKey"]), parent=name, enabled=_is_enabled(entry))
                for name, entry in parse_entries("users").items()
            ),
            service_accounts=tuple(
                _parse_service_account(name, entry) for name, entry in parse_entries("svcaccts").items()
            ),
            groups={
                name: Group(members=tuple(map(_require_text, entry.get("members") or ())), enabled=_is_enabled(entry))
                for name, entry in parse_entries("groups").items()
            },
            policies=parse_entries("policies"),
            of_users=parse_attachments("user_mappings"),
            of_groups=parse_attachments("group_mappings"),
            of_others=parse_attachments("stsuser_mappings") if "stsuser_mappings.json" in files else {},
        )


def read_buckets(path: Path) -> dict[str, dict[str, str]]:
    """Reads a bucket export. Maps each bucket to its configuration files, as text by file name.

    Raises InvalidArgument.
    """
    buckets: dict[str, dict[str, str]] = {}
    with _translate_errors(path, "mc admin cluster bucket export"):
        for name, text in sorted(_read_files(path).items()):
            buckets.setdefault(name.parent.name, {})[name.name] = text
        buckets = {name: files for name, files in buckets.items() if name and not BUCKET_FILES.isdisjoint(files)}
        if not buckets:
            raise KeyError("a bucket")
    return buckets


def _parse_service_account(name: str, entry: Mapping[str, Any]) -> Key:
    expiry = datetime.fromisoformat(entry["expiration"]) if entry.get("expiration") else None
    policy, claims = entry.get("sessionPolicy"), entry.get("claims") or {}
    if expiry is None and isinstance(claims.get("exp"), int | float) and claims["exp"] > 0:
        expiry = datetime.fromtimestamp(claims["exp"], UTC)
    is_blank = policy is not None and not any(policy.values()) and policy.get("Statement") is None
    is_limited = (claims.get("sa-policy") == "embedded-policy" and not is_blank) or (policy or {}).get("Statement")
    return Key(
        id=name,
        secret=_require_text(entry["secretKey"]),
        parent=_require_text(entry["parent"]),
        enabled=_is_enabled({"status": entry["status"] or "on"}),
        expires_unix_ms=int(expiry.timestamp() * 1_000) if expiry and expiry.year > 1970 else 0,
        policy=(policy or {}) if is_limited else None,
        is_expiry_known=expiry is not None,
    )


def _is_enabled(entry: Mapping[str, Any]) -> bool:
    if entry["status"] not in {"enabled", "on", "disabled", "off"}:
        raise KeyError('a status of "enabled" or "disabled" in one entry')
    return entry["status"] in {"enabled", "on"}


def _require_text(value: object) -> str:
    if not isinstance(value, str):
        raise TypeError("a name or secret is not text")
    return value


def _read_files(path: Path) -> dict[PurePosixPath, str]:
    """Reads an export's JSON and XML files from a ZIP archive or an unpacked directory, at any depth."""
    if path.is_dir():
        paths = {PurePosixPath(file): file for file in _list_files(path.resolve())}
        _require_within_size_limit(sum(file.stat().st_size for file in paths.values()))
        exported = {name: file for name, file in paths.items() if _is_export_file(name)}
        return {name: _decode_file(read_bytes(file, bytes_max=BYTES_MAX)) for name, file in exported.items()}
    with open_zip(path, directory_bytes_max=DIRECTORY_BYTES_MAX) as archive:
        members = {PurePosixPath(file.filename.replace("\\", "/")): file for file in archive.infolist()}
        _require_within_size_limit(sum(file.file_size for file in members.values()))
        return {name: _read_member(archive, file) for name, file in members.items() if _is_export_file(name)}


def _list_files(folder: Path) -> Iterator[Path]:
    """Yields regular files at any depth. Raises OSError for an entry that cannot be examined, which `rglob` skips."""
    for entry in folder.iterdir():
        if stat.S_ISDIR(entry.lstat().st_mode):
            yield from _list_files(entry)
        elif stat.S_ISREG(entry.stat().st_mode):
            yield entry


def _read_member(archive: zipfile.ZipFile, member: zipfile.ZipInfo) -> str:
    with archive.open(member) as stream:
        return _decode_file(stream.read(member.file_size + 1))


def _decode_file(content: bytes) -> str:
    if count_values(content) > VALUES_MAX:
        raise InvalidArgument("migrate.export", f"a file of an export can hold at most {VALUES_MAX:,} values")
    return decode(content)


def _is_export_file(name: PurePosixPath) -> bool:
    return name.suffix in {".json", ".xml"} and not name.name.startswith(".")


def _require_within_size_limit(size: int) -> None:
    if size > BYTES_MAX:
        raise InvalidArgument("migrate.export", f"an export can hold at most {format_bytes(BYTES_MAX)}")


@contextmanager
def _translate_errors(path: Path, command: str) -> Iterator[None]:
    """Converts parsing errors to InvalidArgument. The message never quotes the export, which holds secrets."""
    try:
        with convert_file_errors(path):
            yield
    except KeyError as error:
        why = f"it lacks {error.args[0]}"
    except UnsupportedArchive as error:
        why = str(error)
    except zipfile.BadZipFile, zlib.error, EOFError, RuntimeError:
        why = "it is not a ZIP archive, or is damaged or encrypted"
    except ValueError, TypeError, AttributeError, OverflowError:
        why = "one of its files has an unknown form"
    else:
        return
    raise InvalidArgument("migrate.export", f"cannot read {path}: {why}", hint=f"create it with `{command} ALIAS`")
