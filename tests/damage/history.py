"""Draws a history of writes, backups and prunes, and records what clients were told at each recovery point."""

import asyncio
from dataclasses import dataclass
from pathlib import Path
from random import Random  # noqa: TID251 - the seed decides, and a failure prints it

from dwd.base.ids import Stamp
from dwd.base.versions import NULL_VERSION, Versioning
from dwd.features.backup.capture.archiver import Shipper
from dwd.features.backup.capture.policy_cursors import policy_cursors
from dwd.features.backup.catalogue.entries import Policy, policies
from dwd.features.backup.catalogue.lookup import open_named_repo
from dwd.features.backup.core.retention import Retention
from dwd.features.backup.core.saved import VersionName
from dwd.features.backup.repository.reader import Reader
from dwd.meta.core.control.job_rows import JobState
from dwd.meta.core.shard.queries import ListVersions
from dwd.objects.bodies import GivenBody
from dwd.objects.core.headers import DEFAULT
from dwd.objects.core.names import version_name
from dwd.objects.encryption import Encryption, EncryptionMode
from dwd.objects.values import CompletedPart, CopySource
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.restore_site import OWNER, Site

VERSIONED, FLAT = BUCKETS = ("photos", "flat")
KEYS = tuple(f"k{number:02}" for number in range(16))
CUSTOMER_KEY = b"c" * 32
PART_BYTES = 20_000
SIZES = {"empty": 0, "in its row": 60, "inline": 3_000, "block": 24_000}


@dataclass(frozen=True)
class Version:
    """What a client sees of a version. `data` is None for a delete marker."""

    etag: str
    modified: int
    data: bytes | None


State = dict[VersionName, Version]


def customer_key_of(key: str) -> bytes | None:
    return CUSTOMER_KEY if key == KEYS[-1] else None


async def list_rows(site: Site) -> dict[VersionName, object]:
    """Returns the rows of all versions and delete markers."""
    rows = {}
    for bucket in BUCKETS:
        if site.meta.view.bucket(bucket):
            for row in (await site.meta.list_versions(ListVersions(bucket=bucket), deadline=soon())).versions:
                rows[VersionName(bucket=bucket, key=row.key, version=row.version or NULL_VERSION)] = row
    return rows


async def read_state(site: Site) -> State:
    """Reads every version as a client does."""
    state = {}
    for name, row in (await list_rows(site)).items():
        how = {"version": version_name(name.version), "customer_key": customer_key_of(name.key)}
        data = None if row.marker else await site.get(name.key, name.bucket, **how)
        state[name] = Version(row.etag, row.modified, data)
    return state


class History:
    """`states` holds the versions at each recovery point, and `former_files` every file that the repository had."""

    def __init__(self, site: Site, directory: Path, rng: Random) -> None:
        self.states: dict[Stamp, State] = {}
        self.former_files: dict[str, bytes] = {}
        self.steps: list[str] = []
        self._site, self._directory, self._rng = site, directory, rng
        self._policy = Policy(repo="vault", urgent=True, continuous=rng.random() < 0.6, retention=Retention(last=2))
        self._data_by_etag: dict[str, bytes] = {}
        self._current: dict[tuple[str, str], bytes] = {}

    async def build(self) -> None:
        site, rng = self._site, self._rng
        for bucket in BUCKETS:
            await site.objects.create_bucket(OWNER, bucket, deadline=soon())
        await site.objects.set_versioning(OWNER, VERSIONED, Versioning.ENABLED, deadline=soon())
        await site.add_repository(self._directory)
        await policies(site.parts).put("all", self._policy)
        for write in (self._put, self._put, self._put, self._bundle, self._upload, self._copy, self._delete):
            await write()
        await self._save("full")
        middle = ["incremental", rng.choice(["incremental", "full"]), *["archive"] * self._policy.continuous]
        rng.shuffle(middle)
        last = rng.choice([[], ["incremental"]]) + ["archive"] * rng.randint(0, 3) * self._policy.continuous
        for step in (*middle, "prune", *last):
            writes = (self._put, self._put, self._put, self._delete, self._copy, self._upload, self._bundle)
            for write in () if step == "prune" else rng.choices(writes, k=3):
                await write()
            await self._save(step)

    async def _save(self, step: str) -> None:
        site = self._site
        self.steps.append(step)
        if step == "archive":
            track = (await policy_cursors(site.parts).find("all")).value
            await Shipper(site.parts, "all", self._policy, track).archive_changes(track.last.cut)
        else:
            job = site.node.run("backup.prune", repo="vault") if step == "prune" else self._run_backup(step)
            assert (row := await job).state is JobState.DONE, row.error
        _, stamp = await Reader(await open_named_repo(site.parts, "vault")).latest()
        self.states[stamp] = {
            name: Version(row.etag, row.modified, None if row.marker else self._data_by_etag[row.etag])
            for name, row in (await list_rows(site)).items()
        }
        self.former_files |= read_files(self._directory)

    async def _run_backup(self, step: str):
        return await self._site.node.run("backup.run", policy="all", full=str(step == "full").lower())

    def _draw_place(self) -> tuple[str, str]:
        return self._rng.choice(BUCKETS), self._rng.choice(KEYS[:-1])

    def _draw_encryption(self) -> Encryption:
        return Encryption(mode=self._rng.choice([EncryptionMode.NONE, EncryptionMode.CLUSTER]))

    def _remember(self, place: tuple[str, str], etag: str, data: bytes) -> None:
        self._data_by_etag[etag] = data
        if not customer_key_of(place[1]):
            self._current[place] = data

    async def _write(self, place: tuple[str, str], data: bytes, encryption: Encryption) -> None:
        info = await self._site.objects.put(
            OWNER, *place, GivenBody(data), headers=DEFAULT, encryption=encryption, deadline=soon()
        )
        self._remember(place, info.etag, data)

    async def _put(self) -> None:
        for size in self._rng.choices(list(SIZES.values()), weights=(1, 2, 4, 4), k=2):
            place, encryption = self._draw_place(), self._draw_encryption()
            if self._rng.random() < 0.1:
                place = place[0], KEYS[-1]
                encryption = Encryption(mode=EncryptionMode.CUSTOMER_KEY, customer_key=CUSTOMER_KEY)
            await self._write(place, self._rng.randbytes(size), encryption)

    async def _bundle(self) -> None:
        """Writes objects at the same time, so that they share a block."""
        rng, bucket, encryption = self._rng, self._rng.choice(BUCKETS), self._draw_encryption()
        keys = rng.sample(KEYS[:-1], 4)
        await asyncio.gather(*(self._write((bucket, key), rng.randbytes(SIZES["block"]), encryption) for key in keys))

    async def _upload(self) -> None:
        objects, place, parts = self._site.objects, self._draw_place(), []
        bodies = [self._rng.randbytes(PART_BYTES), self._rng.randbytes(self._rng.choice([10, PART_BYTES]))]
        upload = await objects.create_upload(
            OWNER, *place, headers=DEFAULT, checksum_kind=None, encryption=self._draw_encryption(), deadline=soon()
        )
        for number, body in enumerate(bodies, 1):
            part = await objects.put_part(OWNER, *place, upload.upload_id, number, GivenBody(body), deadline=soon())
            parts.append(CompletedPart(number=number, etag=part.etag))
        info = await objects.complete_upload(OWNER, *place, upload.upload_id, tuple(parts), deadline=soon())
        self._remember(place, info.etag, b"".join(bodies))

    async def _copy(self) -> None:
        origin, place = self._rng.choice(sorted(self._current)), self._draw_place()
        if origin != place:
            source = CopySource(bucket=origin[0], key=origin[1])
            info = await self._site.objects.copy(OWNER, source, *place, deadline=soon())
            self._remember(place, info.etag, self._current[origin])

    async def _delete(self) -> None:
        if len(self._current) > 1:
            del self._current[place := self._rng.choice(sorted(self._current))]
            await self._site.objects.delete(OWNER, *place, deadline=soon())


def read_files(directory: Path) -> dict[str, bytes]:
    return {str(file.relative_to(directory)): file.read_bytes() for file in directory.rglob("*") if file.is_file()}
