"""Creates and opens backup repositories, and manages their configuration.

    repository = await open_repository(DirectoryTarget(path), read_identity(file), scratch=directory)
    writer = await open_writer(repository, cluster)       # dwd.features.backup.repository.writer
    view = await Reader(repository).view_at(stamp)        # dwd.features.backup.repository.reader

None of these objects has to be closed.

Every read may raise Corrupt or VersionRefused, with the file's path in `fields["file"]`. It may also raise the errors
of the storage backend (the target).
"""

import asyncio
import secrets
from collections.abc import Collection, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import lru_cache
from pathlib import Path

import apsw

from dwd.base.errors import (
    AlreadyExists,
    Conflict,
    Corrupt,
    DwError,
    InvalidArgument,
    NoSpace,
    NotFound,
    PermissionDenied,
    SafetyRefused,
    VersionRefused,
)
from dwd.base.json_form import from_json, to_json
from dwd.base.units import KIB
from dwd.features.backup.repository.core.authentication import authenticate_file
from dwd.features.backup.repository.core.damage import make_damaged_error, make_missing_error
from dwd.features.backup.repository.core.keys import (
    HEAD,
    HEAD_2,
    KEY_BYTES,
    SALT_BYTES,
    SIGNATURE_BYTES,
    RepositoryKey,
    fingerprint_of,
    strip_file_header,
    verify_signed_file,
)
from dwd.features.backup.repository.core.nodes import BODIES, BRANCH
from dwd.features.backup.repository.core.packs import BlobPlace, parse_header_length, read_pack_table
from dwd.features.backup.repository.core.pages import decode_page
from dwd.features.backup.repository.core.rows import Row
from dwd.features.backup.repository.core.values import (
    ArchiveFence,
    Config,
    Recipient,
    Tree,
    numbered_path,
    parse_path_number,
)
from dwd.features.backup.repository.identities import Identity, wrap
from dwd.features.backup.repository.spool import ScratchDatabase
from dwd.features.backup.repository.targets.as_of import AsOfTarget
from dwd.features.backup.repository.targets.port import FILE_BYTES_MAX, OverwritingTarget, Target
from dwd.runtime.request_window import RequestWindow

CONDEMNED = "condemned/"
RESERVE = "reserve"
RESERVE_BYTES = 256 * KIB
RECIPIENTS_MAX = 64
CONFIG_BYTES_MAX = 65536
FIRST_READ_BYTES = 16384
PACKS_AT_ONCE = 1000
READS_AT_ONCE, READS_AT_ONCE_MAX = 4, 32
INDEXES_KEPT_MAX = 4
FORMAT = 2
"""The format in which backups are written. Opening a writer upgrades a repository to it."""
CHECKS_BEFORE_LISTING = 2_000
IndexEntry = tuple[bytes, str, int, int]
"""The name of a blob, and its pack, offset and length."""
_SCHEMA = """
CREATE TABLE blobs (blob BLOB, pack TEXT, start INT, length INT, PRIMARY KEY (blob, pack)) WITHOUT ROWID;
CREATE TABLE packs (pack TEXT PRIMARY KEY) WITHOUT ROWID;
CREATE TABLE sizes (path TEXT PRIMARY KEY, size INT) WITHOUT ROWID;
"""


class Repository:
    """An opened repository. A cluster stores `key.secret`, encrypted, to open it again."""

    def __init__(self, target: Target, key: RepositoryKey, config: Config, scratch: Path) -> None:
        self.target = target
        self.key = key
        self.config = config
        self.scratch = scratch
        self.fingerprint = fingerprint_of(key.public)
        self.index = Index(target, key, scratch)

    async def reload(self) -> Config:
        """Reads the newest configuration. Raises Corrupt if it is damaged, rolled back, or another repository's."""
        known = self.config
        newest = await read_config(self.target)
        if newest.public != self.key.public:
            raise make_damaged_error(newest.path, "belongs to another repository")
        if newest.generation < known.generation:
            raise make_missing_error(known.path)
        self.config = newest
        return newest

    async def check_owner(self, cluster: str) -> None:
        """Raises SafetyRefused unless this cluster is the one that may write now."""
        config = await self.reload()
        if config.owner != cluster:
            message = f"the repository is owned by cluster {config.owner} and is read-only for this cluster"
            hint = "use another location, or take over the repository if that cluster no longer exists"
            raise SafetyRefused("repository.not_owner", message, hint=hint, file=config.path)

    async def take_over(self, cluster: str) -> None:
        """Makes this cluster the repository's only writer. The previous writer can then add no backups or changes."""
        config = await self.reload()
        if config.owner != cluster:
            newest = max([parse_path_number(file.path) async for file in self.target.files("manifests/")], default=0)
            fences = tuple(replace(old, reopened=True) if old.cluster == cluster else old for old in config.fences)
            config = replace(config, owner=cluster, takeover_number=newest + 1, fences=fences)
            try:
                await self._write_next_config(config)
            except NoSpace:  # only the owner can prune
                await self.release_reserve()
                await self._write_next_config(config)

    async def fence_archives(
        self, cluster: str, fences: tuple[ArchiveFence, ...], unfenced: tuple[tuple[str, int], ...]
    ) -> None:
        """Records where the archives of former owners end, if that has changed. Raises as `start_generation` does."""
        await self.check_owner(cluster)
        if (config := replace(self.config, takeover_number=0, fences=fences, unfenced=unfenced)) != self.config:
            await self._write_next_config(config)

    async def reserve_space(self) -> None:
        """Reserves space, if there is any, for the small files that a prune or takeover writes."""
        if not await self.target.exists(RESERVE):
            with suppress(NoSpace, PermissionDenied):
                _ = await self.target.put(RESERVE, [secrets.token_bytes(RESERVE_BYTES)])

    async def release_reserve(self) -> None:
        """Deletes the reserve file, if the target allows deletion."""
        if await self.target.exists(RESERVE):
            with suppress(PermissionDenied):
                await self.target.delete(RESERVE)

    async def start_generation(self, cluster: str) -> None:
        """Writes the configuration again under the next generation number.

        The names of content-addressed files depend on that number, so new files never reuse a name that a prune is
        deleting. Raises Conflict, and whatever `check_owner` raises.
        """
        await self.check_owner(cluster)
        await self._write_next_config(self.config)

    async def upgrade_format(self) -> None:
        """Makes FORMAT the format of later backups, unless it is already. Only the owner may call it."""
        if self.config.format < FORMAT:
            try:
                await self._write_next_config(replace(self.config, format=FORMAT))
            except Conflict:
                await self.check_owner(self.config.owner)
                await self.upgrade_format()

    async def add_recipient(self, recipient: str, *, escrow: bool = False) -> None:
        """Adds a public key (a recipient), whose private key can then open all backups, including earlier ones."""
        config = await self.reload()
        others = [entry for entry in config.recipients if entry.recipient != recipient]
        added = Recipient(recipient=recipient, escrow=escrow, wrapped=wrap(recipient, self.key.secret))
        await self._write_next_config(replace(config, recipients=(*others, added)))

    async def remove_recipient(self, recipient: str) -> None:
        """Removes a recipient from the configuration.

        This does not revoke access: the repository's key is unchanged, and older configurations still wrap it for that
        recipient.
        """
        config = await self.reload()
        others = tuple(entry for entry in config.recipients if entry.recipient != recipient)
        if others == config.recipients:
            raise NotFound("repository.no_such_recipient", "the repository has no such recipient")
        await self._write_next_config(replace(config, recipients=others))

    async def load(self, path: str) -> bytes:
        """Reads and decrypts a file."""
        return await asyncio.to_thread(self.key.unseal, path, await self.target.get(path))

    async def store(self, path: str, plain: bytes) -> int:
        """Encrypts and writes a file, and returns its size. Returns 0 if an intact file of that name exists."""
        sealed = await asyncio.to_thread(self.key.seal, path, plain, secrets.token_bytes(SALT_BYTES))
        return await self.store_sealed(path, sealed)

    async def store_sealed(self, path: str, sealed: bytes) -> int:
        """Works like `store` for a file that is already encrypted."""
        if len(sealed) > FILE_BYTES_MAX:
            raise InvalidArgument("repository.too_large", f"{path} is too large", hint="back up smaller scopes")
        if not await self.target.put(path, [sealed]):
            try:
                _ = await self.check(path)
            except Corrupt, VersionRefused:  # a new backup must not inherit the damage
                await self.overwrite(path, sealed)
            else:
                return 0
        return len(sealed)

    async def overwrite(self, path: str, sealed: bytes) -> None:
        """Replaces a file that is of no use to readers."""
        if isinstance(self.target, OverwritingTarget):
            await self.target.overwrite(path, sealed)
        else:
            await self.target.delete(path)
            _ = await self.target.put(path, [sealed])

    async def check(self, path: str) -> int:
        """Reads a file of any kind and authenticates every byte. Returns its size."""
        stored = await self.target.get(path)
        await asyncio.to_thread(authenticate_file, self.key, path, stored)
        return len(stored)

    async def mark_unusable(self, path: str) -> None:
        """Marks a pack (a file of object data) or a page (a file of object metadata) as unusable.

        No later backup references the file. Readers still use its intact parts.
        """
        if path.startswith(("packs/", "pages/")) or path.endswith(BRANCH):
            _ = await self.store(CONDEMNED + path, b"")

    async def list_unusable(self) -> set[str]:
        return {file.path.removeprefix(CONDEMNED) async for file in self.target.files(CONDEMNED)}

    async def tree(self, path: str) -> Tree:
        """Reads a tree of format 1, which is the index of a backup's pages. An empty path gives an empty tree."""
        return await asyncio.to_thread(from_json, Tree, await self.load(path)) if path else Tree()

    async def rows(self, page: str) -> list[Row]:
        return await asyncio.to_thread(decode_page, await self.load(page))

    async def _write_next_config(self, changed: Config) -> None:
        config = replace(changed, generation=changed.generation + 1)
        if not await _put_config(self.target, self.key, config):
            raise Conflict("repository.changed", f"another writer created {config.path} concurrently", hint="try again")
        self.config = config


async def create_repository(
    target: Target,
    *,
    cluster: str,
    recipients: Sequence[str],
    scratch: Path,
    escrow: Sequence[str] = (),
    secret: bytes = b"",
    lock_days: int = 0,
) -> Repository:
    """Creates a repository in an empty location. Raises AlreadyExists or InvalidArgument.

    `secret` is the repository's key of 32 random bytes. It is generated if empty; pass it in order to save the key
    before the repository exists. With `lock_days`, the target must retain each backup's files for that many days.
    """
    key = RepositoryKey(secret or secrets.token_bytes(KEY_BYTES))
    wrapped = tuple(
        Recipient(recipient=recipient, escrow=recipient in escrow, wrapped=wrap(recipient, key.secret))
        for recipient in dict.fromkeys([*recipients, *escrow])
    )
    config = Config(
        generation=1, owner=cluster, public=key.public, recipients=wrapped, lock_days=lock_days, format=FORMAT
    )
    await require_empty(target)
    await _check_capabilities(target, lock_days)
    if not await _put_config(target, key, config):
        raise _make_not_empty_error()
    return Repository(target, key, config, scratch)


async def require_empty(target: Target) -> None:
    """Raises AlreadyExists if the target has any file outside `partial/`, the folder of temporary files."""
    async for file in target.files():
        if not file.path.startswith("partial/"):
            raise _make_not_empty_error()


def _make_not_empty_error() -> AlreadyExists:
    hint = "choose an empty location, or open the existing repository with one of its identities"
    return AlreadyExists("repository.exists", "the location is not empty", hint=hint)


async def open_repository(target: Target, key: Identity | bytes, *, scratch: Path, fingerprint: str = "") -> Repository:
    """Opens a repository with a recipient's private key (an identity), or with the repository's own secret key.

    Raises NotFound, PermissionDenied or Corrupt.

    Anyone who can write to the target can substitute another repository with the same recipients. To detect this, pass
    a `fingerprint`, pin a fingerprint in the identity, or open with the secret key.
    """

    def find_key(path: str, stored: bytes) -> RepositoryKey | None:
        with suppress(PermissionDenied):
            return _unwrap_key(_parse_config(path, stored), key, fingerprint)
        return None

    if isinstance(target, AsOfTarget):
        await target.load_catalogue(find_key)
    config = await read_config(target)
    if isinstance(target, AsOfTarget) and target.key is not None:  # a removed recipient has an earlier configuration
        key = target.key.secret
    return Repository(target, _unwrap_key(config, key, fingerprint), config, scratch)


def _unwrap_key(config: Config, key: Identity | bytes, fingerprint: str) -> RepositoryKey:
    actual, pins = fingerprint_of(config.public), key.pins if isinstance(key, Identity) else ()
    if fingerprint not in {"", actual} or (pins and actual not in pins):
        message = f"{config.path} has fingerprint {actual}, which does not match the pinned fingerprint"
        hint = "check the location; if it is correct, the repository has been replaced"
        raise Corrupt("repository.wrong_fingerprint", message, hint=hint, file=config.path)
    # A drill hands the repository's own secret to its scratch cluster in the form of an identity.
    tried = (
        (*(key.unwrap(entry.wrapped) for entry in config.recipients), key.secret)
        if isinstance(key, Identity)
        else (key,)
    )
    for secret in tried:
        if secret is not None and (opened := RepositoryKey(secret)).public == config.public:
            return opened
    hint = "use the identity of one of these recipients: " + ", ".join(entry.recipient for entry in config.recipients)
    raise PermissionDenied(
        "repository.wrong_key", f"this key cannot decrypt {config.path}", hint=hint, file=config.path
    )


async def read_config(target: Target) -> Config:
    """Returns the newest configuration, which needs no key. Raises NotFound, Corrupt, VersionRefused."""
    generation = max([parse_path_number(file.path) async for file in target.files("config/")], default=0)
    while await target.exists(numbered_path("config", generation + 1)):
        generation += 1
    path = numbered_path("config", generation or 1)
    if not generation:
        hint = "check the location; a directory must be mounted on every node"
        raise NotFound(
            "repository.none", f"no repository found at this location: {path} is missing", hint=hint, file=path
        )
    return _parse_config(path, await target.get(path, 0, CONFIG_BYTES_MAX))


def _parse_config(path: str, stored: bytes) -> Config:
    try:
        config = from_json(Config, bytes(strip_file_header(path, stored)[:-SIGNATURE_BYTES]))
    except Corrupt:
        raise make_damaged_error(path) from None
    _ = verify_signed_file(config.public, path, stored)
    return config


async def _check_capabilities(target: Target, lock_days: int) -> None:
    if lock_days and not await target.can_retain():
        hint = "use a bucket created with object lock, or do not request a lock"
        raise InvalidArgument("repository.no_lock", "this target does not support object lock", hint=hint)
    probe = f"partial/{secrets.token_hex(16)}"
    _ = await target.put(probe, [HEAD])
    overwrites = await target.put(probe, [HEAD])
    with suppress(PermissionDenied):  # a key that may not delete is good enough for backups
        await target.delete(probe)
    if overwrites:
        hint = "use a server that supports If-None-Match on PUT"
        raise InvalidArgument(
            "repository.overwrites", "this target does not prevent existing files from being overwritten", hint=hint
        )


async def _put_config(target: Target, key: RepositoryKey, config: Config) -> bool:
    if not 0 < len(config.recipients) <= RECIPIENTS_MAX:
        raise InvalidArgument("repository.recipients", f"a repository must have 1 to {RECIPIENTS_MAX} recipients")
    signed = key.sign(config.path, (HEAD if config.format == 1 else HEAD_2) + to_json(config))
    return await target.put(config.path, [signed]) or await target.get(config.path) == signed


@dataclass(slots=True)
class IndexCache:
    """What a process keeps of a repository's index between opens, because it takes many requests to learn."""

    database: ScratchDatabase
    index_files: list[str] = field(default_factory=list)
    index_listed_seconds: float = 0.0
    generation: int = 0
    """The generation of the configuration to which the fields below apply."""
    checks: int = 0
    listed_packs: ScratchDatabase | None = None


class Index:
    """Maps each blob (the data of one block) to the pack files that contain it, in a temporary database.

    The index only caches the packs' own tables of contents, so writers need not keep their indexes in sync.

    Hazard: it may list a pack that has since been pruned. Check the target before relying on a pack.
    """

    def __init__(self, target: Target, key: RepositoryKey, scratch: Path) -> None:
        self._target = target
        self._key = key
        self._scratch = scratch
        self.cache = _get_index_cache(scratch, key.public)
        self._database = self.cache.database
        self.archived_packs: set[str] = set()
        """The packs of the segments that were read. A writer that saves their rows takes them from here."""

    async def find(self, blobs: Collection[bytes]) -> list[BlobPlace]:
        """Returns the pack and byte range of every indexed copy of these blobs."""
        statement = "SELECT blob, pack, start, length FROM blobs WHERE blob=?"

        def read(db: apsw.Connection) -> list[BlobPlace]:
            rows = db.executemany(statement, ((blob,) for blob in blobs))
            return [BlobPlace(blob=blob, pack=pack, offset=start, length=length) for blob, pack, start, length in rows]

        return await self._database.run(read) if blobs else []

    async def note(self, places: list[BlobPlace]) -> None:
        """Adds one pack's whole table to the index."""
        await self.note_file(places[0].pack, ((place.blob, place.pack, place.offset, place.length) for place in places))
        await self.note_sizes({places[0].pack: max(place.offset + place.length for place in places)})

    async def note_sizes(self, sizes: Mapping[str, int]) -> None:
        """Remembers the sizes that files of any kind have while they are intact."""
        statement = "INSERT OR REPLACE INTO sizes VALUES (?, ?)"
        await self._database.run(lambda db: db.executemany(statement, sizes.items()).fetchall())

    async def find_sizes(self, paths: Collection[str]) -> dict[str, int]:
        """Returns the remembered sizes of these files."""
        statement = "SELECT path, size FROM sizes WHERE path = ?"
        return await self._database.run(lambda db: dict(db.executemany(statement, [(path,) for path in paths])))

    async def note_file(self, path: str, entries: Iterable[IndexEntry]) -> None:
        """Adds the entries of a pack or an index file, and remembers that the file was read."""

        def write(db: apsw.Connection) -> None:
            _ = db.executemany("INSERT OR IGNORE INTO blobs VALUES (?, ?, ?, ?)", entries)
            _ = db.execute("INSERT OR IGNORE INTO packs VALUES (?)", (path,))

        await self._database.run(write)

    async def filter_unread(self, paths: Collection[str]) -> list[str]:
        """Returns the packs or index files whose entries were not added yet."""
        return await self._database.run(lambda db: [path for path in paths if not _has_pack(db, path)])

    async def filter_listed(self, packs: Collection[str], generation: int) -> list[str]:
        """Returns those packs that a listing showed to exist without a mark, in this generation of the configuration.

        The packs are listed only once so many were asked for that a request for each would cost more.
        """
        cache = self.cache
        if cache.generation != generation:
            cache.generation, cache.checks, cache.listed_packs = generation, 0, None
        cache.checks += len(packs)
        if (listed := cache.listed_packs) is None:
            if cache.checks < CHECKS_BEFORE_LISTING:
                return []
            listed = await self._list_unmarked_packs()
            if cache.generation == generation:
                cache.listed_packs = listed
        return await listed.run(lambda db: [pack for pack in packs if _has_pack(db, pack)])

    async def _list_unmarked_packs(self) -> ScratchDatabase:
        """Lists the marks first, because a prune deletes a pack before its mark."""
        listed, paths = ScratchDatabase(self._scratch, _SCHEMA), []
        statement = """INSERT OR IGNORE INTO packs SELECT ?1
            WHERE NOT EXISTS (SELECT 1 FROM packs WHERE pack = 'condemned/' || ?1)"""
        for folder in (CONDEMNED, "packs/"):
            async for file in self._target.files(folder):
                paths.append((file.path.encode(errors="replace").decode(),))
                if len(paths) == PACKS_AT_ONCE:
                    await listed.run(lambda db: db.executemany(statement, paths).fetchall())
                    paths.clear()
        await listed.run(lambda db: db.executemany(statement, paths).fetchall())
        return listed

    async def index_packs(self, packs: Collection[str]) -> list[DwError]:
        """Indexes the packs that are not yet known, and returns errors for the damaged ones."""
        damage: list[DwError] = []

        async def read(pack: str) -> None:
            try:
                await self.note(await self.fetch_pack_table(pack))
            except (Corrupt, VersionRefused) as error:
                damage.append(error)

        if packs := [pack for pack in packs if not (pack.endswith(BODIES) or pack.startswith(("pages/", "trees/")))]:
            window = RequestWindow(least=READS_AT_ONCE, most=READS_AT_ONCE_MAX)
            await window.run(await self.filter_unread(packs), read)
        return damage

    async def refresh(self) -> None:
        """Indexes every intact pack that the target lists."""
        packs = []
        async for file in self._target.files("packs/"):
            packs.append(file.path)
            if len(packs) == PACKS_AT_ONCE:
                _ = await self.index_packs(packs)
                packs = []
        _ = await self.index_packs(packs)

    async def fetch_pack_table(self, pack: str) -> list[BlobPlace]:
        """Reads a pack's table from the target. Raises Corrupt, VersionRefused."""
        head = await self._target.get(pack, 0, FIRST_READ_BYTES)
        if (wanted := parse_header_length(pack, head)) > len(head):
            head = await self._target.get(pack, 0, wanted)
        return await asyncio.to_thread(read_pack_table, self._key, pack, head)


@lru_cache(maxsize=INDEXES_KEPT_MAX)
def _get_index_cache(scratch: Path, _public: bytes) -> IndexCache:
    return IndexCache(ScratchDatabase(scratch, _SCHEMA))


def _has_pack(db: apsw.Connection, pack: str) -> bool:
    return bool(db.execute("SELECT 1 FROM packs WHERE pack=?", (pack,)).fetchall())
