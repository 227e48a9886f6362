"""Clients of a strong bucket in every region, and the history of what they were told."""

import asyncio
import hashlib
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import replace
from functools import partial

from dwd.base.errors import Busy, Conflict, DeadlineExceeded, DwError, NotFound, OutcomeUnknown, Unavailable
from dwd.objects.bodies import GivenBody
from dwd.objects.core.checksums import composite_etag
from dwd.objects.values import CompletedPart, CopySource, ListRequest, ObjectHeaders, Precondition
from tests.history.record import NOTHING, History, Operation, Outcome, Verb
from tests.sim.regions.clients import pick
from tests.sim.regions.site import Site
from tests.support.fakes.regions import BUCKET, USER
from tests.support.fakes.virtual_time import SeededRng

KEYS = ("k/a", "k/b", "k/c")
SIZES = (8, 8, 200, 600)
"""Inline, one block, and several."""
_FAILED = frozenset({"objects.precondition_failed", "objects.no_such_key"})


class Clients:
    """Values are etags. An operation stays of unknown outcome where its region dies."""

    def __init__(self, rng: SeededRng) -> None:
        self._rng = rng
        self.history = History()
        self._bodies: dict[str, bytes] = {}
        self._seen = dict.fromkeys(KEYS, "none")

    async def act(self, site: Site, verb: Verb, key: str, *, plain: bool = False) -> Operation:
        """Carries one operation out, and records it. Unless it is `plain`, a put may be a copy or an upload."""
        now, operations = asyncio.get_running_loop().time, self.history.operations
        place, unknown = len(operations), Outcome.UNKNOWN
        one = Operation(process=str(place), verb=verb, key=key, node=site.name, start=now(), end=now(), outcome=unknown)
        work: Callable[[Site, Operation], Awaitable[Operation | None]]
        if verb in {Verb.GET, Verb.LIST, Verb.DELETE}:
            work = {Verb.GET: self._get, Verb.LIST: self._list, Verb.DELETE: self._delete}[verb]
        else:
            ways = (self._put, self._put, self._repeated, self._copy, self._upload)
            work = self._put if plain else pick(self._rng, ways)
            body = self._rng.token_bytes(SIZES[0] if plain else pick(self._rng, SIZES))
            etag = hashlib.md5(body, usedforsecurity=False).hexdigest()
            one = replace(one, value=composite_etag([etag]) if work == self._upload else etag, expected=self._seen[key])
            self._bodies[one.value] = body
        operations.append(one)
        try:
            one = replace(await work(site, one) or one, outcome=Outcome.OK)
            self._seen[key] = one.value or self._seen[key]
        except OutcomeUnknown as error:
            one = replace(one, said=str(error))
        except (Unavailable, Busy, DeadlineExceeded, Conflict, NotFound) as error:
            one = replace(one, outcome=Outcome.FAILED if error.code in _FAILED else Outcome.REFUSED, said=str(error))
        operations[place] = replace(one, end=now())
        return operations[place]

    async def _get(self, site: Site, one: Operation) -> Operation:
        try:
            opened = await site.objects.open(USER, BUCKET, one.key, deadline=site.soon())
        except NotFound:
            return replace(one, value=NOTHING)
        body = b"".join([bytes(piece) async for piece in opened.chunks()])
        return replace(one, value=opened.info.etag if body == self._bodies.get(opened.info.etag) else "other bytes")

    async def _list(self, site: Site, one: Operation) -> Operation:
        page = await site.objects.list(USER, ListRequest(bucket=BUCKET, prefix="k/"), deadline=site.soon())
        return replace(one, keys=KEYS, shown={found.key: found.etag for found in page.objects})

    async def _delete(self, site: Site, one: Operation) -> None:
        await site.objects.delete(USER, BUCKET, one.key, deadline=site.soon())

    async def _put(self, site: Site, one: Operation, idempotency_key: str = "") -> None:
        put = partial(
            site.objects.put, USER, BUCKET, one.key, GivenBody(self._bodies[one.value]), headers=ObjectHeaders()
        )
        await put(precondition=_condition(one), idempotency_key=idempotency_key, deadline=site.soon())

    async def _repeated(self, site: Site, one: Operation) -> None:
        await _twice(partial(self._put, site, one, one.process))

    async def _copy(self, site: Site, one: Operation) -> None:
        source = CopySource(bucket=BUCKET, key=f"source/{one.process}")
        await self._put(site, replace(one, verb=Verb.PUT, key=source.key))
        await site.objects.copy(USER, source, BUCKET, one.key, precondition=_condition(one), deadline=site.soon())

    async def _upload(self, site: Site, one: Operation) -> None:
        objects, which, body = site.objects, (USER, BUCKET, one.key), GivenBody(self._bodies[one.value])
        made = await objects.create_upload(*which, headers=ObjectHeaders(), checksum_kind=None, deadline=site.soon())
        part = await objects.put_part(*which, made.upload_id, 1, body, deadline=site.soon())
        complete = partial(objects.complete_upload, *which, made.upload_id, (CompletedPart(number=1, etag=part.etag),))
        await _twice(lambda: complete(precondition=_condition(one), deadline=site.soon()))


async def _twice(send: Callable[[], Awaitable[object]]) -> None:
    """Sends a request again, as a client does whose answer was lost. It must take effect once."""
    with suppress(DwError):
        await send()
    try:
        await send()
    except DwError as error:
        if error.code in _FAILED:
            raise
        raise OutcomeUnknown(error.code, error.message) from error


def _condition(one: Operation) -> Precondition:
    return Precondition(
        if_match=(one.expected,) if one.verb is Verb.PUT_IF_MATCH else (),
        if_none_match=("*",) if one.verb is Verb.PUT_IF_NONE else (),
    )
