"""Stores the audit log's Merkle roots in another region of the federation, which acts as an external witness (anchor).

That region keeps only the newest root of each audit log. It accepts a new root only if the hash chain links it to the
stored root. It therefore never accepts a root of a rewritten log.
"""

from collections.abc import AsyncGenerator

from dwd.base.clock import Clock
from dwd.base.errors import Conflict, InvalidArgument
from dwd.base.formats.audit.roots import Root
from dwd.base.frozen import frozen
from dwd.base.json_form import from_json, to_json
from dwd.base.regions import Region
from dwd.features.audit.recording.ports import AuditReader
from dwd.features.audit.retention.anchors.ports import CALL_SECONDS, log_name
from dwd.meta.client import MetaClient
from dwd.meta.records import Records
from dwd.meta.view import ControlView
from dwd.regions.membership.ports import Ask, Links

ROOTS_A_REQUEST = 200


@frozen
class AnchoredRoot:
    """The newest root that a region stores for the caller's audit log. `number` is 0 if it has none."""

    number: int = 0
    digest: bytes = b""


@frozen
class AnchorRoots(Ask[AnchoredRoot]):
    """A request that submits consecutive roots as JSON. With no roots, it only queries the stored root."""

    roots: tuple[bytes, ...] = ()
    restarts: int = 0


@frozen
class RegionAnchor:
    """An `Anchor` that stores the newest root in another region."""

    name: str
    view: ControlView
    links: Links
    reader: AuditReader
    clock: Clock
    restarts: int = 0

    async def deposit(self, root: Root) -> None:
        """Sends the other region the roots up to `root`. Raises Conflict if its chain differs from this log's."""
        held = await self._submit_roots(())
        while held.number < root.number:
            count = min(ROOTS_A_REQUEST, root.number - held.number)
            held = await self._submit_roots(await self.reader.roots(held.number + 1, count) if held.number else (root,))
        if [local.digest for local in await self.reader.roots(held.number, 1)] != [held.digest]:
            raise _make_fork_error(held.number)

    async def held(self) -> AsyncGenerator[tuple[int, bytes]]:
        """Yields the number and digest of the newest root that the other region stores, if any."""
        if (held := await self._submit_roots(())).number:
            yield held.number, held.digest

    async def _submit_roots(self, roots: tuple[Root, ...]) -> AnchoredRoot:
        federation = self.view.federation()
        region = (
            next((peer for peer in federation.other_regions() if peer.name == self.name), None) if federation else None
        )
        if region is None:
            message = f"no other region is named {self.name[:64]!r}"
            raise InvalidArgument("audit.anchor_place", message, hint="see `dwctl region list`")
        request = AnchorRoots(roots=tuple(map(to_json, roots)), restarts=self.restarts)
        return await self.links.ask(region, request, deadline=self.clock.monotonic() + CALL_SECONDS)


def serve_anchor_requests(links: Links, meta: MetaClient, clock: Clock) -> None:
    """Lets the other regions use this one as an anchor."""
    records = Records("audit.foreign_root", AnchoredRoot, meta=meta, clock=clock)

    async def handle_request(asker: Region, request: AnchorRoots) -> AnchoredRoot:
        name = log_name(asker.cluster, request.restarts)
        if request.roots:
            offered = [from_json(Root, encoded) for encoded in request.roots[:ROOTS_A_REQUEST]]
            return await records.update(name, lambda held: _extend_chain(held or AnchoredRoot(), offered))
        record = await records.find(name)
        return record.value if record else AnchoredRoot()

    links.serve(AnchorRoots, handle_request)


def _extend_chain(held: AnchoredRoot, offered: list[Root]) -> AnchoredRoot:
    for root in offered:
        if root.number <= held.number:
            continue
        if held.number and (root.number, root.previous) != (held.number + 1, held.digest):
            raise _make_fork_error(held.number)
        held = AnchoredRoot(number=root.number, digest=root.digest)
    return held


def _make_fork_error(number: int) -> Conflict:
    return Conflict(
        "audit.forked",
        f"the audit log does not extend root {number}, which the other region stores",
        hint="the log was rewritten or has lost records; run `dwctl audit verify`",
    )
