"""Opens a repository that may be damaged, and reads its files from a copy if necessary."""

import asyncio
import re
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import replace
from pathlib import Path

from dwd.base.errors import Corrupt, DwError, NotFound, StorageFailed, VersionRefused
from dwd.features.backup.repository.chain import read_chain
from dwd.features.backup.repository.core.damage import DAMAGE, make_damaged_error
from dwd.features.backup.repository.core.keys import FORMAT, HEAD, HEAD_2, RepositoryKey, verify_signed_file
from dwd.features.backup.repository.core.values import Config, parse_path_number
from dwd.features.backup.repository.identities import Identity
from dwd.features.backup.repository.repository import (
    CONFIG_BYTES_MAX,
    Repository,
    _parse_config,
    _unwrap_key,
    open_repository,
)
from dwd.features.backup.repository.targets.directory import DirectoryTarget
from dwd.features.backup.repository.targets.port import FILE_BYTES_MAX, Target
from dwd.features.backup.repository.tree_reader import TreeReader

FindOthers = Callable[[], Awaitable[Sequence[Repository]]]
"""Opens the other repositories in which damaged content may be found."""
CONFIGS_TRIED_MAX = 16
NEIGHBORS_TRIED_MAX = 4
_MEDIUM_ERRORS = frozenset({"EIO", "EBADMSG", "EUCLEAN", "EISDIR"})
_WRAPPED_KEY = re.compile(rb"(?:[0-9a-f]{2}){64,}")


class SalvageRepository(Repository):
    """A repository whose `load` falls back to its copies, which are the other repositories with the same key."""

    def __init__(self, opened: Repository, find_others: FindOthers | None = None) -> None:
        super().__init__(_recognize_bad_sectors(opened.target), opened.key, opened.config, opened.scratch)
        self.trees = TreeReader(self)
        self._find_others = find_others
        self._others: list[SalvageRepository] | None = None
        self._lock = asyncio.Lock()

    async def list_others(self) -> list[SalvageRepository]:
        """Returns the other repositories. They are opened only once some damage calls for them."""
        async with self._lock:
            if self._others is None:
                self._others = (
                    [SalvageRepository(other) for other in await self._find_others()] if self._find_others else []
                )
            return self._others

    async def list_copies(self) -> list[SalvageRepository]:
        return [other for other in await self.list_others() if other.key.public == self.key.public]

    @contextmanager
    def trying(self, source: Repository) -> Iterator[None]:
        """Ignores that a source lacks what is sought, or that another repository refuses it. An outage is raised.

        The retry opens the other repositories again, and does without any that is still unavailable.
        """
        try:
            yield
        except (*DAMAGE, NotFound):
            pass
        except DwError as error:
            if source is not self:
                self._others = None if error.retryable else self._others
            if source is self or error.retryable:
                raise

    async def load(self, path: str) -> bytes:
        try:
            return await super().load(path)
        except DAMAGE:
            for copy in await self.list_copies():
                with self.trying(copy):
                    return await copy.load(path)
            raise


async def open_despite_damage(target: Target, key: Identity | bytes, *, scratch: Path) -> Repository:
    """Works like `open_repository`, but does without a damaged configuration. The result is only for reading.

    It uses the newest intact configuration. If there is none, the key may still be intact in a damaged one.
    """
    try:
        return await open_repository(target, key, scratch=scratch)
    except DAMAGE as error:
        if error.code == "repository.wrong_fingerprint":
            raise
        damage = error
    paths = [file.path async for file in target.files("config/") if parse_path_number(file.path)]
    stored = {path: await target.get(path, 0, CONFIG_BYTES_MAX) for path in reversed(paths[-CONFIGS_TRIED_MAX:])}
    found = await _find_config(target, stored, key, scratch)
    if found is None or (
        isinstance(damage, VersionRefused) and not _has_damaged_header(found[0], paths[-1], stored[paths[-1]])
    ):
        raise damage
    return Repository(target, _unwrap_key(*found, ""), found[0], scratch)


async def _find_config(
    target: Target, stored: dict[str, bytes], key: Identity | bytes, scratch: Path
) -> tuple[Config, Identity | bytes] | None:
    """Returns a configuration and what opens it. If none is intact, it builds one for a key that opens a manifest."""
    for path, content in stored.items():
        with suppress(*DAMAGE):
            return _parse_config(path, content), key
    identity = key if isinstance(key, Identity) else Identity(secret=key)
    wrapped = _WRAPPED_KEY.findall(b" ".join(stored.values()))
    for secret in filter(None, (*(identity.unwrap(bytes.fromhex(text.decode())) for text in wrapped), identity.secret)):
        guessed = RepositoryKey(secret)
        generation = max(map(parse_path_number, stored), default=1)
        config = Config(generation=generation, owner="", public=guessed.public, recipients=(), format=FORMAT)
        if (await read_chain(Repository(target, guessed, config, scratch), stubs=False)).manifests:
            return config, replace(identity, secret=secret)
    return None


def _has_damaged_header(config: Config, path: str, stored: bytes) -> bool:
    """Returns whether a file that claims a newer format was signed with the header of a known one."""
    for head in (HEAD, HEAD_2):
        with suppress(Corrupt):
            return bool(verify_signed_file(config.public, path, head + stored[len(head) :]))
    return False


class _FailingDisk(DirectoryTarget):
    """Reports an I/O error as damage if it affects only one file. That of a whole mount stays an outage."""

    async def get(self, path: str, offset: int = 0, length: int = FILE_BYTES_MAX) -> bytes:
        try:
            return await super().get(path, offset, length)
        except StorageFailed as error:
            if error.fields.get("errno") not in _MEDIUM_ERRORS or not await self._can_read_neighbor(path):
                raise
        try:
            return await super().get(path, offset, length)
        except StorageFailed as error:
            if not await self._can_read_neighbor(path):
                raise
            raise make_damaged_error(path, f"cannot be read from its disk ({error.fields.get('errno')})") from error

    async def _can_read_neighbor(self, path: str) -> bool:
        """Reads another file of the same folder, or a configuration if the file is alone there."""
        for folder in (path.rpartition("/")[0] + "/", "config/"):
            tried = 0
            async for file in self.files(folder):
                if file.path != path and file.size:
                    with suppress(StorageFailed, Corrupt):
                        return bool(await super().get(file.path, file.size // 2, 1))
                    if (tried := tried + 1) == NEIGHBORS_TRIED_MAX:
                        break
            if tried:
                break
        return False


def _recognize_bad_sectors(target: Target) -> Target:
    return _FailingDisk(target.root, is_opened=True) if type(target) is DirectoryTarget else target
