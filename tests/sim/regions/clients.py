"""What clients and operators do in a region. Few keys and names, so that regions get in each other's way."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import replace

from dwd.base.errors import DwError, InvariantViolation
from dwd.base.versions import Lock, LockMode, Versioning
from dwd.meta.core.control import commands
from dwd.meta.core.control.rows import Standing
from dwd.meta.core.shard.replication.conflict_commands import Keep
from dwd.net.keys.access_keys import AccessKey, encrypt_secret
from dwd.objects.bodies import GivenBody
from dwd.objects.core.names import version_name
from dwd.objects.values import CompletedPart, ObjectHeaders
from dwd.regions.conflicts.inbox import format_conflict_id
from tests.sim.regions.decisions import open_cases
from tests.sim.regions.history import History, versions_of
from tests.sim.regions.site import BLOCK_BYTES, INLINE_BYTES, Site
from tests.support.fakes.regions import USER
from tests.support.fakes.virtual_time import SeededRng

PLAIN, SWITCHED, LOCKED, FLEETING = "plain", "switched", "locked", "fleeting"
"""Buckets: without versions; with versions enabled and suspended at any time; with object lock; deleted when empty."""
KEYS = {PLAIN: "abcd", SWITCHED: "ac", LOCKED: "a", FLEETING: "a"}
SIZES = (16, 16, 16, INLINE_BYTES, BLOCK_BYTES, BLOCK_BYTES, 2 * BLOCK_BYTES + 1)
STORING_REGIONS = 3
RPO_SLACK_SECONDS = 1.0
"""Lag is told by clocks that are off."""
COMMON_TAG = "common"
"""All regions set this tag. Every other name is used once."""


def pick[T](rng: SeededRng, choices: Sequence[T]) -> T:
    """Returns one of them."""
    return choices[rng.below(len(choices))]


class Clients:
    """Each seed has its own mix of verbs and buckets. `bodies` are the acknowledged bytes, by etag.

    A `narrow` mix only fights over keys without versions, and so makes many more conflicts for its cost.
    """

    def __init__(self, rng: SeededRng, history: History, *, narrow: bool) -> None:
        self._rng, self._history = rng, history
        verbs = [self.put, self.put, self.upload, self.delete, self.delete_version, self.tag, self.lock]
        verbs += [self.change_bucket, self.change_user, self.decide]
        self._verbs = verbs + [pick(rng, verbs) for _ in range(3)] * 3
        self._buckets = [*KEYS, PLAIN] + [pick(rng, list(KEYS))] * 4
        self._narrow = narrow
        if narrow:
            self._verbs, self._buckets = [self.put, self.put, self.put, self.delete, self.delete, self.tag], [PLAIN]
        self.bodies: dict[str, bytes] = {}

    async def act(self, site: Site) -> None:
        """Does one thing. It may be refused."""
        verb, bucket = pick(self._rng, self._verbs), pick(self._rng, self._buckets)
        await self.attempt(site, verb, bucket, pick(self._rng, KEYS[bucket]))

    def quarrel(self, sites: Sequence[Site]) -> None:
        """Has these regions lock or delete at the same time a version that they all have, and that has no lock yet."""
        if self._narrow:
            return
        held = [versions_of(site, LOCKED, "a") for site in sites]
        free = [
            write.slot
            for write, shown in held[0].items()
            if all(write in one for one in held) and not (shown.until_unix_ms or write.etag.startswith("marker"))
        ]
        sites[0].spawn(self.attempt(sites[0], self.put, LOCKED, "a"))
        for site in sites if free else ():
            verb = pick(self._rng, [self.lock, self.lock, self.lock, self.delete_version])
            site.spawn(self.attempt(site, verb, LOCKED, "a", version_name(max(free))))

    def contend(self, sites: Sequence[Site]) -> None:
        """Has these regions write, delete or tag one key at the same time."""
        key = pick(self._rng, KEYS[PLAIN])
        for site in sites:
            site.spawn(self.attempt(site, pick(self._rng, [self.put, self.put, self.delete, self.tag]), PLAIN, key))

    async def attempt(self, site: Site, verb: Callable[..., Awaitable[None]], *arguments: str) -> None:
        try:
            await verb(site, *arguments)
            site.report.note(site.name, verb.__name__)
        except InvariantViolation:
            raise
        except DwError as error:
            site.report.note(site.name, verb.__name__, error.code)

    async def put(self, site: Site, bucket: str, key: str) -> None:
        body = self._rng.token_bytes(SIZES[0] if self._narrow else pick(self._rng, SIZES))
        headers = ObjectHeaders(tags=pick(self._rng, [{}, {self._word(): "1"}]))
        rpo_seconds, began = site.meta.view.replication(bucket).rpo_seconds, asyncio.get_running_loop().time()
        info = await site.objects.put(USER, bucket, key, GivenBody(body), headers=headers, deadline=site.soon())
        self.bodies[info.etag] = body
        before = began - rpo_seconds - RPO_SLACK_SECONDS
        if rpo_seconds and (late := self._history.at_risk(site, bucket, before=before, regions=STORING_REGIONS)):
            site.report.fail("rpo-guard", f"{site.name} took a write while {late[0]} was overdue")

    async def decide(self, site: Site, bucket: str, _key: str) -> None:
        for case in (await open_cases(site, bucket))[:1]:
            keep = pick(self._rng, [Keep.CURRENT, Keep.LOSER, Keep.BOTH])
            if keep is Keep.BOTH:
                await case.keep_both(f".{format_conflict_id(case.record.loser.dot)}", deadline=site.soon())
            else:
                await case.keep_one(keep, deadline=site.soon())

    async def upload(self, site: Site, bucket: str, key: str) -> None:
        objects, soon, body = site.objects, site.soon(), self._rng.token_bytes(pick(self._rng, SIZES))
        made = await objects.create_upload(
            USER, bucket, key, headers=ObjectHeaders(), checksum_kind=None, deadline=soon
        )
        part = await objects.put_part(USER, bucket, key, made.upload_id, 1, GivenBody(body), deadline=soon)
        parts = (CompletedPart(number=1, etag=part.etag),)
        self.bodies[(await objects.complete_upload(USER, bucket, key, made.upload_id, parts, deadline=soon)).etag] = (
            body
        )

    async def delete(self, site: Site, bucket: str, key: str) -> None:
        await site.objects.delete(USER, bucket, key, deadline=site.soon())

    async def delete_version(self, site: Site, bucket: str, key: str, version: str = "") -> None:
        version = version or self._version(site, bucket, key)
        await site.objects.delete_version(USER, bucket, key, version, deadline=site.soon())

    async def tag(self, site: Site, bucket: str, key: str) -> None:
        def change(headers: ObjectHeaders) -> ObjectHeaders:
            kept = {name: value for name, value in sorted(headers.tags.items()) if self._rng.below(3)}
            return replace(headers, tags={**kept, pick(self._rng, [COMMON_TAG, self._word()]): self._word()})

        version = self._version(site, bucket, key)
        await site.objects.describe(USER, bucket, key, change, version=version, deadline=site.soon())

    async def lock(self, site: Site, _bucket: str, _key: str, version: str = "") -> None:
        """Never passes governance, so no retention may ever get shorter."""
        mode, hold = (
            pick(self._rng, [LockMode.GOVERNANCE, LockMode.COMPLIANCE]),
            pick(self._rng, [None, None, True, False]),
        )
        retention = Lock(mode=mode, until_unix_ms=site.clock.unix_ms() + 2_000 + self._rng.below(20_000))
        await site.objects.lock_version(
            USER,
            LOCKED,
            "a",
            version=version or self._version(site, LOCKED, "a"),
            retention=retention if hold is None else None,
            hold=hold,
            deadline=site.soon(),
        )

    async def change_bucket(self, site: Site, bucket: str, key: str) -> None:
        if bucket == FLEETING:
            await self.delete(site, bucket, key)
            await site.objects.delete_bucket(USER, bucket, deadline=site.soon())
        else:
            versioning = pick(self._rng, [Versioning.ENABLED, Versioning.SUSPENDED])
            await site.objects.set_versioning(USER, SWITCHED, versioning, deadline=site.soon())

    async def change_user(self, site: Site, _bucket: str, _key: str) -> None:
        standing = pick(self._rng, [Standing.ENABLED, Standing.DISABLED])
        new = AccessKey(id=self._word(), secret=self._word())
        choices: list[commands.ControlCommand] = [commands.CreateUser(name="ann", admin=bool(self._rng.below(2)))]
        if site.meta.view.user("ann") is not None:
            choices = [commands.DeleteUser(name="ann"), commands.SetUserState(name="ann", standing=standing)]
            box = encrypt_secret(site.ring, new)
            choices += [commands.CreateAccessKey(access_key=new.id, user="ann", sealed_secret=box)] * 2
        for (key,) in site.rows("SELECT access_key FROM access_keys ORDER BY 1 LIMIT 1", control=True):
            choices += [commands.DeleteAccessKey(access_key=key)]
            choices += [commands.SetAccessKeyState(access_key=key, standing=standing)]
        await site.meta.control(pick(self._rng, choices), deadline=site.soon())

    def _version(self, site: Site, bucket: str, key: str) -> str:
        """Returns one of the oldest, which other regions are likely to have too."""
        slots = sorted(write.slot for write in versions_of(site, bucket, key))[:3]
        return version_name(pick(self._rng, slots)) if slots else "null"

    def _word(self) -> str:
        return self._rng.token_bytes(6).hex()
