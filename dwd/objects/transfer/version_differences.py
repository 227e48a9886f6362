"""Lists the versions that differ between the source and the target of an import or mirror of versions."""

from dataclasses import replace

from dwd.base.errors import DwError
from dwd.base.versions import LATEST, UNLOCKED
from dwd.meta.core.shard.read_objects import IMPORTED_VERSIONS_MAX
from dwd.meta.core.shard.rows import ObjectRow
from dwd.meta.jobs.core.retries import is_outage
from dwd.objects.context import object_info
from dwd.objects.core.headers import decode_if_extended, decode_import_origin
from dwd.objects.core.names import NULL
from dwd.objects.encryption import EncryptionMode
from dwd.objects.s3client.core.answers import ListedVersion
from dwd.objects.s3client.core.paging import LoopGuard
from dwd.objects.s3client.versions import HttpVersions
from dwd.objects.transfer.core.differences import NOT_ENCRYPTED, Difference, DifferenceKind
from dwd.objects.transfer.core.version_plan import VersionCopy, find_deleted_at_source, plan_key
from dwd.objects.transfer.differences import Position
from dwd.objects.transfer.hidden_keys import find_hidden_keys
from dwd.objects.transfer.histories import read_key_histories, read_next_keys
from dwd.objects.transfer.lookup import confirm_tags
from dwd.objects.transfer.own_versions import OwnVersions, local_version_id
from dwd.objects.transfer.version_sweep import (
    TOO_MANY_VERSIONS,
    VERSIONS_AT_ONCE,
    WRITTEN_HERE,
    WRITTEN_TWICE,
    VersionOptions,
    is_client_write,
    is_newer_than_source,
)
from dwd.runtime.concurrency import for_each_concurrent


class VersionComparison:
    """Compares all versions of a remote bucket with their copies. It implements `differences.Comparison`."""

    def __init__(self, sides: tuple[HttpVersions, OwnVersions], options: VersionOptions) -> None:
        self._remote, self._own = sides
        self._options = options

    async def compare_page(self, position: Position) -> tuple[list[Difference], Position | None]:
        prefix, after = self._options.prefix, position.after
        if position.in_target:
            if not (local := await read_next_keys(self._own, prefix=prefix, after=after)):
                return [], None
            source = await read_key_histories(self._remote, local, prefix=prefix, after=after)
            extras = [extra for key, rows in local.items() for extra in self._find_extras(source[key], rows)]
            return extras, replace(position, after=next(reversed(local)))
        if not (source := await read_next_keys(self._remote, prefix=prefix, after=after)):
            return [], Position(in_target=True) if self._options.deletes else None
        LoopGuard(after).advance(next(reversed(source)))
        local = await read_key_histories(self._own, source, prefix=prefix, after=after)
        planned = [copy for key, versions in source.items() for copy in plan_key(versions, local[key])]
        differences = [_describe_uncopied(copy, len(source[copy.source.key])) for copy in planned if not copy.is_copied]

        async def compare_metadata(copy: VersionCopy) -> None:
            if copy.there is not None and (reason := await self._find_other_metadata(copy.source, copy.there)):
                key, version = copy.source.key, copy.source.version
                differences.append(Difference(key=key, version=version, kind=DifferenceKind.DIFFERS, reason=reason))

        if self._options.verifies:
            copied = (copy for copy in planned if copy.is_copied and not copy.source.marker)
            await for_each_concurrent(copied, compare_metadata, at_once=VERSIONS_AT_ONCE)
            hidden = await find_hidden_keys(self._remote, list(source), after=after) or {}
            differences += [Difference(key=key, kind=DifferenceKind.MISSING, reason=why) for key, why in hidden.items()]
        differences.sort(key=lambda difference: (difference.key, difference.version))
        return differences, replace(position, after=next(reversed(source)))

    async def _find_other_metadata(self, version: ListedVersion, row: ObjectRow) -> str:
        """Returns why a copy's tags, lock or encryption do not match the source, or an empty string."""
        bucket, own_tags = self._remote.bucket_at_version(version), decode_if_extended(row.headers).tags
        try:
            source = await bucket.find(version.key)
            tags = await confirm_tags(bucket, source, own_tags) if source else {}
        except DwError as error:
            if is_outage(error):
                raise
            return f"it was copied, but its tags and lock cannot be compared: {error.message}"
        if source is None:
            return "it was copied, but the server no longer returns it"
        if source.is_encrypted and object_info(row).encryption.mode is EncryptionMode.NONE:
            return NOT_ENCRYPTED
        if own_tags != tags:
            return "it has other tags here than in the source"
        return "it has another lock here than in the source" if (source.headers.lock or UNLOCKED) != row.lock else ""

    def _find_extras(self, source: list[ListedVersion], rows: list[ObjectRow]) -> list[Difference]:
        if len(source) > IMPORTED_VERSIONS_MAX:
            return []
        extras = [_describe_extra(row, "the source no longer lists it") for row in find_deleted_at_source(source, rows)]
        if self._options.verifies:
            has_null = any(version.version == NULL for version in source)  # the source's page has reported that one
            written = (row for row in rows if is_client_write(row) and not (has_null and row.version < LATEST))
            extras += [_describe_extra(row, WRITTEN_HERE) for row in written]
        return extras


def _describe_uncopied(copy: VersionCopy, version_count: int) -> Difference:
    kind, reason = DifferenceKind.MISSING, TOO_MANY_VERSIONS if version_count > IMPORTED_VERSIONS_MAX else ""
    if (row := copy.there) is not None:
        kind = DifferenceKind.DIFFERS
        if is_client_write(row):
            is_newer = is_newer_than_source(row, copy)
            kind, reason = (DifferenceKind.NEWER, WRITTEN_HERE) if is_newer else (kind, WRITTEN_TWICE)
    return Difference(key=copy.source.key, version=copy.source.version, kind=kind, reason=reason)


def _describe_extra(row: ObjectRow, reason: str) -> Difference:
    origin = decode_import_origin(row.headers, row.modified)
    version = origin.version if origin else local_version_id(row)
    return Difference(key=row.key, version=version, kind=DifferenceKind.EXTRA, reason=reason)
