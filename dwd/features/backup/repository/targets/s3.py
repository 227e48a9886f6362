"""Stores a backup repository under a prefix of an S3 bucket.

An intact file must never be overwritten, so files are created with `If-None-Match: *`. If the server does not support
that header, the writers of a manifest or configuration agree on its content through lock files. A repository's other
files need no lock, because every writer stores equivalent data under one name.
"""

import asyncio
import hashlib
import re
import secrets
from collections.abc import AsyncGenerator, AsyncIterator, Iterator, Sequence
from contextlib import aclosing, asynccontextmanager, contextmanager, suppress
from dataclasses import replace

from dwd.base.errors import (
    Busy,
    Conflict,
    DwError,
    NoSpace,
    NotFound,
    OutcomeUnknown,
    PermissionDenied,
    SafetyRefused,
    Unavailable,
)
from dwd.base.units import KIB
from dwd.features.backup.repository.core.damage import make_missing_error
from dwd.features.backup.repository.core.values import parse_path_number
from dwd.features.backup.repository.targets.port import FILE_BYTES_MAX, STALE_LOCK, StoredFile, Target
from dwd.objects.bodies import GivenBody
from dwd.objects.core.ranges import ByteRange
from dwd.objects.s3client.bucket import HttpBucket
from dwd.objects.s3client.core.answers import ListedVersion, read_history
from dwd.objects.s3client.core.features import Feature
from dwd.objects.s3client.core.requests import Request
from dwd.objects.s3client.ports import RemoteObject
from dwd.objects.s3client.versions import HttpVersions
from dwd.objects.upload_port import Body
from dwd.objects.values import Precondition
from dwd.runtime.files import Buffer
from dwd.runtime.silence import limit_inactivity
from dwd.runtime.turns import run_in_steps

STALE_SECONDS = 900
"""The age, by the server's clock, at which a lock file of release 1.3 counts as abandoned by its writer."""
CLEANUP_SECONDS = 5.0
CALL_SECONDS = STALE_SECONDS - 300.0
"""How long a request may go without transferring any bytes."""
CHUNK_BYTES = 256 * KIB
_NOT_UNDERSTOOD = frozenset({"remote.malformed_answer", "remote.cut_off", "remote.too_long"})
_NUMBERED = ("config/", "manifests/")
"""The folders in which writers compete for the next file name, each with different contents."""
_UNCONTESTED = frozenset(
    {"archive", "condemned", "control", "ended", "holds", "imports", "index", "locks"}
    | {"packs", "pages", "partial", "reached", "reserve", "stubs", "trees"}
)
"""A repository's other top-level names. Their files need no lock, whereas a program's own files may."""
_IF_ABSENT = Precondition(if_none_match=("*",))
_BALLOT = re.compile(r"/lock-[0-9a-f]{32}-(?P<round>[0-9a-f]{8})[0-9a-f]{16}-(?P<kind>claim|value)-(?P<name>[^/]+)\Z")
_OLD_LOCK = re.compile(r"/lock-[0-9a-f]{32}-[0-9a-f]{16}\Z")
_BALLOTS_MAX = 5
_CONTENDED = "repository.file_locked"
HIDDEN_FOLDER = "repository.hidden_folder"
_LISTED_AT_ONCE = _DELETED_AT_ONCE = 1_000


async def finish_interrupted_writes(target: Target) -> list[int]:
    """Completes or cancels the manifests and configurations that writers have begun.

    A prune calls this first. Otherwise the next backup could complete a manifest whose files the prune has deleted.
    On a full target, it returns the numbers of the unfinished manifests instead. The prune must remove those backups.
    """
    if isinstance(target, S3Target):
        try:
            await target.finish_writes()
        except NoSpace:
            return await target.list_unfinished_manifests()
    return []


class S3Target:
    """A `Target` that stores a repository's files as objects under a key prefix in an S3 bucket."""

    def __init__(self, bucket: HttpBucket, prefix: str, pack_class: str = "") -> None:
        """Only packs get the storage class `pack_class`. Cold classes bill small or short-lived files extra."""
        self._bucket, self._pack_class = bucket, pack_class
        self._prefix = f"{prefix.strip('/')}/".lstrip("/")

    async def put(self, path: str, pieces: Sequence[bytes]) -> bool:
        bucket, body, scratch = self._bucket, _Pieces(pieces), f"{self._prefix}partial/"
        if self._pack_class and path.startswith("packs/"):
            bucket = bucket.with_storage_class(self._pack_class)

        async def put_atomically(key: str) -> bool:
            if supported := Feature.IF_NONE_MATCH in await bucket.detect_features(scratch):
                _ = await bucket.put(key, body, precondition=_IF_ABSENT)
            return supported

        async with self._request(path) as key:
            try:
                if await bucket.insist(lambda: put_atomically(key)):
                    return True
            except Conflict as error:
                if error.code != "remote.changed":
                    raise
                return False
            if path.partition("/")[0] not in _UNCONTESTED:
                return await self._lock(path).create(key, body)
            if is_absent := not await bucket.has_key(key):
                _ = await bucket.insist(lambda: bucket.put(key, body))
            return is_absent

    async def overwrite(self, path: str, content: bytes) -> None:
        """Replaces a damaged file in one step."""
        async with self._request(path) as key:
            _ = await self._bucket.insist(lambda: self._bucket.put(key, _Pieces([content])))

    async def get(self, path: str, offset: int = 0, length: int = FILE_BYTES_MAX) -> bytes:
        wanted = None if (offset, length) == (0, FILE_BYTES_MAX) else ByteRange(start=offset, end=offset + length)
        async with self._request(path) as key:
            try:
                reader = await self._bucket.open(key, wanted=wanted)
            except DwError as error:
                if error.code == "remote.no_such_range":
                    return b""
                raise
            pieces, left = [], min(length, reader.info.size - offset)
            async with aclosing(reader.chunks()) as chunks:
                async for chunk in chunks:
                    pieces.append(chunk)
                    left -= len(chunk)
                    if left <= 0:
                        break
        return b"".join(pieces)

    async def exists(self, path: str) -> bool:
        async with self._request(path) as key:
            return await self._bucket.has_key(key)

    async def files(self, folder: str = "", *, after: str = "") -> AsyncIterator[StoredFile]:
        pages = self._bucket.pages(prefix=self._prefix + folder, after=after and self._prefix + after)
        may_be_hidden = not folder or folder.startswith("archive/")  # readers find the other files by name
        while True:
            async with self._request(folder):
                page = await anext(pages, None)
            if page is None:
                if may_be_hidden:
                    await self.require_visible(folder)
                return
            may_be_hidden = may_be_hidden and not page
            for entry in page:
                if not entry.key.endswith("/"):  # consoles make such objects to show folders
                    path = entry.key.removeprefix(self._prefix)
                    yield StoredFile(path=path, size=entry.size, modified_unix_ms=entry.modified_unix_ms)

    async def require_visible(self, path: str) -> None:
        """Raises SafetyRefused if the server cannot list the folder in which `path` lies.

        MinIO lists nothing in a folder while any version of an object has the folder's name.
        """
        async with self._request(path) as key:
            if not (name := key.rpartition("/")[0]) or not await self._has_version(name):
                return
            query = (("list-type", "2"), ("prefix", f"{name}/"), ("max-keys", "1"))
            answer = await self._bucket.executor.ask(Request(method="GET", query=query))
            if b"<Contents>" in answer.document or not await self._is_minio(name):
                return
        message = (
            f"the object {name!r} hides the folder of that name on MinIO: delete all versions of that one object, or "
            f"if it is locked, move the file {self._bucket.name}/{name}/xl.meta off each of the server's drives"
        )
        raise SafetyRefused(HIDDEN_FOLDER, message, hint="if you did not create it, replace the target's keys")

    async def _has_version(self, key: str) -> bool:
        with _ignore_refusal():
            query = (("versions", ""), ("encoding-type", "url"), ("prefix", key), ("max-keys", "1"))
            answer = await self._bucket.executor.ask(Request(method="GET", query=query))
            versions, _ = await run_in_steps(read_history(answer.document))
            return any(version.key == key for version in versions)
        with _ignore_refusal():
            return await self._bucket.has_key(key)
        return False

    async def _is_minio(self, key: str) -> bool:
        """Recognizes MinIO by its Server header, or behind a proxy by the owner that it lists for `key`."""
        for kind in (("versions", ""), ("delimiter", "/")):
            with _ignore_refusal():
                query = (kind, ("prefix", key), ("max-keys", "1"))
                answer = await self._bucket.executor.ask(Request(method="GET", query=query))
                return "MinIO" in answer.headers.get("server", "") or b"<DisplayName>minio<" in answer.document
        return False

    async def iter_versions(self, prefix: str, *, after: str = "") -> AsyncGenerator[ListedVersion]:
        """Yields the versions and delete markers of the paths that begin with `prefix`, with paths as their keys."""
        lister, start = HttpVersions(self._bucket), after and self._prefix + after
        async with aclosing(lister.pages(prefix=self._prefix + prefix, after=start, limit=_LISTED_AT_ONCE)) as pages:
            while True:
                async with self._request(prefix):
                    page = await anext(pages, None)
                if page is None:
                    return
                for version in page:
                    if not version.key.endswith("/"):
                        yield replace(version, key=version.key.removeprefix(self._prefix))

    def at_version(self, version: str) -> S3Target:
        """Returns a target whose `get` reads the version with this ID."""
        return S3Target(self._bucket.with_version(version), self._prefix)

    async def delete(self, path: str) -> None:
        async with self._request(path) as key:
            if path.partition("/")[0] not in _UNCONTESTED and not path.startswith(_NUMBERED):  # a program's own file
                await self._lock(path).delete_leftovers(key)
            if refusals := await self._bucket.delete([RemoteObject(key=key, size=0, etag="", modified_unix_ms=0)]):
                message = f"the target refused to delete {path}: {refusals[0].why}"
                raise PermissionDenied(
                    "repository.undeleted", message, hint="check the permissions of the remote's access key"
                )

    async def can_retain(self) -> bool:
        """Returns whether the bucket has object lock."""
        async with self._request(""):
            return await self._bucket.has_object_lock()

    async def retain(self, path: str, until_unix_ms: int) -> None:
        """Locks the file against deletion until the given time."""
        async with self._request(path) as key:
            await self._bucket.retain(key, until_unix_ms)

    async def hold(self, path: str, *, held: bool) -> None:
        """Sets or lifts the legal hold on the file."""
        async with self._request(path) as key:
            await self._bucket.set_legal_hold(key, held=held)

    async def finish_writes(self) -> None:
        """Completes or cancels each write that has left lock files, and deletes those of finished writes."""
        highest = {match["name"]: lock for lock in await self._list_locks() if (match := _BALLOT.search(lock.key))}
        for name, lock in highest.items():
            async with self._request(path := name.replace(".", "/")) as key:
                if path.startswith(_NUMBERED) and (lock.size or await self._bucket.has_key(key)):
                    await self._lock(path).finish(key)

    async def list_unfinished_manifests(self) -> list[int]:
        """Returns the numbers of the manifests that have lock files, but do not exist."""
        ballots = filter(None, (_BALLOT.search(lock.key) for lock in await self._list_locks()))
        paths = sorted({ballot["name"].replace(".", "/") for ballot in ballots})
        return [parse_path_number(p) for p in paths if p.startswith("manifests/") and not await self.exists(p)]

    async def remove_stale_locks(self) -> tuple[int, int]:
        """Deletes the stale lock files of release 1.3. Returns how many were deleted, and how many are too young."""
        if not (locks := [lock for lock in await self._list_locks() if _OLD_LOCK.search(lock.key)]):
            return 0, 0
        _ = await self.put(clock := f"partial/{secrets.token_hex(16)}", [b"clock"])
        async with self._request(clock) as key:
            now = await self._bucket.find(key)
            stale = [lock for lock in locks if now and _is_stale(lock, now)]
            await _delete_locks(self._bucket, [*stale, *filter(None, [now])])
        return len(stale), len(locks) - len(stale)

    async def _list_locks(self) -> list[RemoteObject]:
        async with self._request("partial/lock-") as prefix:
            return [lock async for page in self._bucket.pages(prefix=prefix) for lock in page]

    def _lock(self, path: str) -> LockedWrite:
        prefix = f"{self._prefix}partial/lock-{hashlib.sha256(path.encode()).hexdigest()[:32]}-"
        return LockedWrite(self._bucket, prefix, expires=not path.startswith(_NUMBERED))

    @asynccontextmanager
    async def _request(self, path: str) -> AsyncIterator[str]:
        """Yields a path's S3 key. Times out if no progress is made, and adds the path to errors."""
        try:
            async with limit_inactivity(CALL_SECONDS):
                yield self._prefix + path
        except TimeoutError:
            raise OutcomeUnknown(
                "repository.timeout", f"the request to the target for {path} timed out", file=path
            ) from None
        except DwError as error:
            if error.code == "remote.no_such_key":
                raise make_missing_error(path) from None
            if error.code in _NOT_UNDERSTOOD and not error.retryable:  # as Corrupt, it would condemn a sound file
                raise Unavailable("repository.bad_answer", error.message, hint=error.hint, file=path) from error
            if error.fields.get("full"):
                raise NoSpace("storage.no_space", f"no space left for {path}: {error.message}", file=path) from None
            error.fields["file"] = path
            raise


@contextmanager
def _ignore_refusal() -> Iterator[None]:
    """Ignores that the server does not allow or implement a request."""
    try:
        yield
    except DwError as error:
        if error.retryable and error.code != "remote.malformed_answer":
            raise


class _Pieces:
    """Sends bytes in small chunks, yielding to the event loop between them."""

    def __init__(self, pieces: Sequence[bytes]) -> None:
        self.length = sum(map(len, pieces))
        self._pieces = pieces

    async def chunks(self) -> AsyncGenerator[Buffer]:
        for piece in self._pieces:
            for offset in range(0, len(piece), CHUNK_BYTES):
                yield memoryview(piece)[offset : offset + CHUNK_BYTES]
                await asyncio.sleep(0)

    def checksum(self) -> None:
        return None


class LockedWrite:
    """Creates a file exactly once on a server that has no conditional writes.

    A request that failed may still take effect at any later time. So writers first agree on the file's content, and
    then nobody uploads anything else. A writer that finds an unfinished write completes it, and never waits for it.

    1. A writer stores a *claim* with a ballot number above all that it has listed, and lists the lock files again.
    2. It stores a *value* under that ballot: the content of the highest earlier value, or else its own. It lists again.
    3. If neither listing shows a higher ballot, the value is final. The writer uploads it, and deletes the lock files.

        PREFIX ROUND TOKEN "-claim-" FOLDER "." NAME
        PREFIX ROUND TOKEN "-value-" FOLDER "." NAME    the content; empty if no earlier ballot can become final
        PREFIX TOKEN                                    the lock of release 1.3 and earlier, which has no content

    Invariant: lock files are deleted only once the file exists, which a writer therefore checks after each listing.
    Hazard: this works only if the server's listings show every completed write.
    Source: Gafni and Lamport, "Disk Paxos", with one disk.

    The keys of the lock files begin with `prefix`. `expires` allows a stale lock of release 1.3 to be ignored.
    """

    def __init__(self, bucket: HttpBucket, prefix: str, *, expires: bool) -> None:
        self._bucket = bucket
        self._prefix = prefix
        self._expires = expires
        self._empty_file = f"empty file {prefix}".encode()
        """The value that stands for an empty file, since an empty value cancels the write."""
        self._listed: list[RemoteObject] = []
        self._has_sent_value = False

    async def create(self, key: str, body: Body) -> bool:
        """Creates the file. Returns False if it exists, or if an earlier writer's content was stored instead.

        Concurrent writers of the same content may all get True.
        Raises Busy or SafetyRefused if release 1.3 has locked the file.
        """
        content = b"".join([bytes(chunk) async for chunk in body.chunks()]) or self._empty_file
        stored = await self._run_ballots(key, content)
        if stored is None and self._has_sent_value:  # another writer may have completed this very write
            stored = await self._read(key) or self._empty_file
        with suppress(DwError, TimeoutError):  # the lock files no longer matter, and a prune deletes them
            async with asyncio.timeout(CLEANUP_SECONDS):
                await _delete_locks(self._bucket, self._listed)
        return stored == content

    async def finish(self, key: str) -> None:
        """Completes an unfinished write of the file, or ensures that it never happens."""
        if await self._run_ballots(key, b"") != b"":
            with suppress(PermissionDenied):
                await _delete_locks(self._bucket, self._listed)

    async def delete_leftovers(self, key: str) -> None:
        """Deletes the lock files of a finished write. They would bring the content back after the file's deletion."""
        if not await self._list_while_absent(key):
            await _delete_locks(self._bucket, self._listed)

    async def _run_ballots(self, key: str, content: bytes) -> bytes | None:
        """Starts a new ballot, after a random pause, whenever another writer interrupts this one."""
        for failures in range(1, _BALLOTS_MAX):
            try:
                return await self._run_ballot(key, content)
            except Busy as error:
                if error.code != _CONTENDED:
                    raise
            await self._bucket.executor.pause(failures)
        return await self._run_ballot(key, content)

    async def _run_ballot(self, key: str, content: bytes) -> bytes | None:
        """Returns the content that was agreed on and stored, or None if the file exists."""
        if not await self._list_while_absent(key):
            return None
        last = max((int(match["round"], 16) for match in self._parse_ballots()), default=0)
        ballot, name = f"{last + 1:08x}{secrets.token_hex(8)}", ".".join(key.split("/")[-2:])
        claim = f"{self._prefix}{ballot}-claim-{name}"
        await self._upload(claim, b"lock")
        if not await self._list_while_absent(key):
            return None
        await self._require_no_old_lock(self._require_highest(claim))
        if values := [match.string for match in self._parse_ballots() if match["kind"] == "value"]:
            content = await self._read(max(values)) or content
        self._has_sent_value = True
        await self._upload(value := f"{self._prefix}{ballot}-value-{name}", content)
        if not await self._list_while_absent(key):
            return None
        _ = self._require_highest(value)
        if content:
            await self._upload(key, b"" if content == self._empty_file else content)
        return content

    async def _list_while_absent(self, key: str) -> bool:
        """Lists the lock files, and returns whether the file is still absent afterward."""
        self._listed = [lock async for page in self._bucket.pages(prefix=self._prefix) for lock in page]
        return not await self._bucket.has_key(key)

    def _parse_ballots(self) -> list[re.Match[str]]:
        return [match for lock in self._listed if (match := _BALLOT.search(lock.key))]

    def _require_highest(self, key: str) -> RemoteObject:
        """Returns the listed lock file that this writer has just stored. Raises Busy if there is a higher ballot."""
        own = next((lock for lock in self._listed if lock.key == key), None)
        if own is None:
            hint = "use a server with consistent listings, or one that supports If-None-Match on PUT"
            raise Unavailable("repository.bad_answer", "the target does not list a file that it just stored", hint=hint)
        if any(match.string > key for match in self._parse_ballots()):
            raise _make_contended_error("try again")
        return own

    async def _require_no_old_lock(self, claim: RemoteObject) -> None:
        """Withdraws the claim and raises if release 1.3 has locked the file, since its content is unknown."""
        locks = [lock for lock in self._listed if _OLD_LOCK.search(lock.key)]
        is_held = not all(_is_stale(lock, claim) for lock in locks)
        if not locks or (self._expires and not is_held):
            return
        await _delete_locks(self._bucket, [claim])  # safe, because no value was sent under its ballot
        if is_held:
            raise _make_contended_error(f"try again; the lock expires within {STALE_SECONDS // 60} minutes")
        raise SafetyRefused(
            STALE_LOCK,
            f"an earlier release left the stale lock {locks[0].key}; remove it with `dwctl backup repo unlock REPO`",
            hint="first make sure that no node of that release is paused",
        )

    async def _read(self, key: str) -> bytes:
        try:
            reader = await self._bucket.open(key)
        except NotFound as error:
            if error.code != "remote.no_such_key":
                raise
            raise _make_contended_error("try again") from error  # another writer has just finished
        return b"".join([bytes(chunk) async for chunk in reader.chunks()])

    async def _upload(self, key: str, content: bytes) -> None:
        _ = await self._bucket.insist(lambda: self._bucket.put(key, GivenBody(content)))


def _make_contended_error(hint: str) -> Busy:
    return Busy(_CONTENDED, "another writer is creating the same file", hint=hint)


def _is_stale(lock: RemoteObject, newest: RemoteObject) -> bool:
    return newest.modified_unix_ms - lock.modified_unix_ms > STALE_SECONDS * 1_000


async def _delete_locks(bucket: HttpBucket, locks: Sequence[RemoteObject]) -> None:
    for start in range(0, len(locks), _DELETED_AT_ONCE):
        if refusals := await bucket.delete([replace(lock, etag="") for lock in locks[start:][:_DELETED_AT_ONCE]]):
            message = f"the target refused to delete a lock file: {refusals[0].why}"
            raise PermissionDenied(
                "repository.undeleted", message, hint="allow the remote's access key to delete objects under partial/"
            )
