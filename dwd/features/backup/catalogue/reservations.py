"""Reserves the folders of backup repositories, so that no mirror, tier, anchor or other repository uses them."""

import asyncio
import os.path
import re
from contextlib import suppress
from dataclasses import replace
from functools import partial

from dwd.api.admin.reservations import require_unreserved
from dwd.base.errors import Corrupt, NotFound, VersionRefused
from dwd.features.backup.catalogue.entries import repos
from dwd.features.backup.catalogue.lookup import parse_location
from dwd.features.backup.context import dr_context
from dwd.features.backup.repository.core.keys import RepositoryKey
from dwd.features.backup.repository.repository import RESERVE, read_config
from dwd.features.backup.repository.targets.s3 import S3Target
from dwd.features.context import FeatureContext
from dwd.objects.s3client.bucket import HttpBucket
from dwd.objects.transfer.lookup import read_first_page
from dwd.objects.transfer.reservations import Reservation, make_overlap_error

TOP_LEVEL = (
    *("archive/", "condemned/", "config/", "control/", "ended/", "holds/", "imports/", "index/", "locks/"),
    *("manifests/", "packs/", "pages/", "partial/", "reached/", "stubs/", "trees/"),
)
"""The folders of a repository. Its only other file is RESERVE."""
_TYPICAL_PATH = "(config/[0-9]{10}$|(packs|trees)/[0-9a-f]{32})"
"""Tells a repository from users' folders of the same names, such as `archive/` and `config/`."""
RESOLVE_SECONDS = 3.0


def reserve_repo(name: str, location: str) -> Reservation:
    """Returns what a repository at this location reserves. Raises InvalidArgument."""
    remote, bucket, prefix = parse_location(location)
    root = f"{prefix.strip('/')}/".lstrip("/") if remote else os.path.normpath(location).rstrip("/") + "/"
    prefixes = tuple(root + entry for entry in TOP_LEVEL)
    return Reservation(
        owner=f"backup repository {name}",
        remote=remote,
        bucket=bucket,
        prefixes=prefixes,
        keys=(root + RESERVE,),
        key_pattern=re.escape(root) + _TYPICAL_PATH,
    )


async def list_reservations(context: FeatureContext) -> list[Reservation]:
    """Returns the reservations of the repositories on remotes, including those that are attached read-only."""
    records = repos(dr_context(context))
    return [
        replace(
            reserve_repo(record.name, record.value.location),
            recognize=partial(_holds_repo, record.value.location, RepositoryKey(records.decrypt_secret(record))),
        )
        async for record in records.each()
        if not record.value.location.startswith("/")
    ]


async def require_free_location(context: FeatureContext, name: str, location: str) -> None:
    """Raises Conflict remote.overlap if a new repository there would share files with something else.

    The location of another repository passes, because a repository is created only where there are no files.
    """
    known = {record.name: record.value.location async for record in repos(dr_context(context)).each()}
    if location in known.values():
        return
    if not location.startswith("/"):
        await require_unreserved(context, reserve_repo(name, location), location)
        return
    directories = {other: path for other, path in known.items() if path.startswith("/")}
    own, *others = await asyncio.gather(*map(_resolve, (location, *directories.values())))
    for other, path in zip(directories, others, strict=True):
        if path != own and (existing := reserve_repo(other, path)).overlaps(*reserve_repo(name, own).prefixes):
            raise make_overlap_error(location, existing.owner)


async def _resolve(path: str) -> str:
    """Follows symbolic links, unless the file system hangs: a new repository may be meant to replace that one."""
    with suppress(TimeoutError, ValueError):
        async with asyncio.timeout(RESOLVE_SECONDS):
            return await asyncio.to_thread(os.path.realpath, path)
    return path


async def _holds_repo(location: str, key: RepositoryKey, bucket: HttpBucket) -> bool:
    """Returns whether the bucket holds the repository that has this key, at the prefix of its location.

    A repository there whose configuration is unreadable or missing counts too, because it may be this one.
    """
    prefix = parse_location(location)[2]
    try:
        return (await read_config(S3Target(bucket, prefix))).public == key.public
    except Corrupt, VersionRefused:
        return True
    except NotFound:
        folders = (f"{prefix.strip('/')}/{folder}/".lstrip("/") for folder in ("manifests", "packs", "trees"))
        return any([await read_first_page(bucket, prefix=folder, after="") for folder in folders])
