"""Finds a time as of which a hidden or damaged repository can be read, and tells the user."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, suppress
from dataclasses import field
from pathlib import Path

from dwd.base.clock import Clock
from dwd.base.errors import Corrupt, DwError, NotFound, PermissionDenied, VersionRefused
from dwd.base.frozen import frozen
from dwd.base.ids import Stamp, stamp_ms
from dwd.base.units import format_instant
from dwd.features.backup.repository.chain import read_chain
from dwd.features.backup.repository.identities import Identity
from dwd.features.backup.repository.reader import Reader
from dwd.features.backup.repository.repository import Repository, open_repository
from dwd.features.backup.repository.targets.as_of import AS_OF, AsOfTarget, join_as_of, split_as_of
from dwd.features.backup.repository.targets.port import Target
from dwd.features.backup.repository.targets.s3 import HIDDEN_FOLDER, S3Target

SEARCH_SECONDS = 20.0
ARCHIVE_SECONDS = 3.0
"""How long an archive is read to test a time. If that is not enough, an earlier time is offered."""
_HINT = "if somebody tampered with the repository, replace the target's keys, and suspend its lifecycle rules"
_UNREADABLE = (Corrupt, NotFound, PermissionDenied, VersionRefused)


@frozen
class EarlierStates:
    """Searches the versions behind `target`. `command` says what to do with a location, which replaces its `{}`."""

    location: str
    target: Target
    key: Identity | bytes = field(repr=False)
    scratch: Path
    clock: Clock
    command: str = "use the location {}"

    async def advise(self, file: str = "") -> str:
        """Returns how to read a state that has more than the present one, or "" if there is none.

        `file` is a file that could not be read. The metadata of the offered state is read, but not its objects.
        """
        if isinstance(self.target, AsOfTarget):
            past = AsOfTarget(self.target.present, self.target.unix_ms)
        elif isinstance(self.target, S3Target):
            past = AsOfTarget(self.target, self.clock.unix_ms())
        else:
            return ""
        try:
            async with asyncio.timeout(SEARCH_SECONDS):
                return await self._search(past, file)
        except (DwError, TimeoutError) as error:
            if isinstance(error, DwError) and error.code == HIDDEN_FOLDER:
                return error.message
            if not file or (isinstance(error, DwError) and error.code != "remote.denied"):
                return ""
            why = "in time" if isinstance(error, TimeoutError) else "without s3:ListBucketVersions and GetObjectVersion"
            command = self.command.format(f"{split_as_of(self.location)[0]}{AS_OF}TIME")
            return f"earlier versions cannot be searched {why}; to read those from before TIME, {command}"

    async def _search(self, past: AsOfTarget, file: str) -> str:
        while past.unix_ms:
            try:
                reader = Reader(await open_repository(past, self.key, scratch=self.scratch))
                manifest, stamp = await reader.latest()
                if file.startswith("archive/") and await past.exists(file):
                    _ = await reader.repository.check(file)  # only an earlier time excludes junk there
                if not await self._is_better(reader.repository, stamp, file):
                    return ""
                async with asyncio.timeout(ARCHIVE_SECONDS if stamp > manifest.cut else None):
                    _ = await (await reader.view(manifest, stamp)).control()
            except (*_UNREADABLE, TimeoutError) as error:
                if isinstance(error, DwError) and not error.code.startswith("repository."):
                    raise
                past = AsOfTarget(past.present, past.find_earlier_time() if past.key else 0)
            else:
                return (
                    f"earlier versions of the files hold backup {manifest.id} and the data up to "
                    f"{format_instant(stamp_ms(stamp))}: {self.command.format(join_as_of(self.location, past.unix_ms))}"
                )
        return ""

    async def _is_better(self, earlier: Repository, stamp: Stamp, file: str) -> bool:
        """Returns whether the earlier state, which reaches `stamp`, has something that cannot be read now."""
        then = await read_chain(earlier, stubs=False)
        is_file_lost = False
        if file and not await _is_intact(earlier, file):
            is_file_lost = await earlier.target.exists(file) or not await self.target.exists(file)
        with suppress(*_UNREADABLE):
            present = await open_repository(self.target, self.key, scratch=self.scratch)
            now = await read_chain(present, stubs=False)
            return (
                not set(then.manifests) <= set(now.manifests)
                or len(then.damage) < len(now.damage)
                or (await Reader(present).latest())[1] < stamp
                or (bool(file) and not is_file_lost and not await _is_intact(present, file))
            )
        return True


@asynccontextmanager
async def offer_earlier_state(advise: Callable[[str], Awaitable[str]]) -> AsyncIterator[None]:
    """Adds the result of `EarlierStates.advise` to the message of an error that an unreadable repository causes."""
    try:
        yield
    except _UNREADABLE as error:
        file = str(error.fields.get("file", ""))
        is_hidden = error.code in {"repository.pruned", "repository.no_such_backup", "repository.not_covered"}
        is_damaged = bool(file) and not error.code.startswith("remote.")
        if (is_hidden or is_damaged) and (advice := await advise(file)):
            raise type(error)(error.code, f"{error.message}; {advice}", hint=_HINT, **error.fields) from error
        raise


async def _is_intact(repository: Repository, path: str) -> bool:
    with suppress(Corrupt, VersionRefused):
        return bool(await repository.check(path))
    return False
