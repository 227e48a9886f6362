"""Handles the calls of gateway workers, provides the daemon's state to them, and processes their reports."""

from __future__ import annotations

from collections.abc import Awaitable, Callable

from dwd.base.errors import DwError, OutcomeUnknown, WrongShard
from dwd.base.ids import CONTROL_GROUP, GroupId
from dwd.blocks.rpc.server import FragmentServer
from dwd.blocks.store import ErasureBlockStore
from dwd.devices.volumes.fragment import FragmentKey
from dwd.doors.seam import Seam
from dwd.gateway.server import S3Server
from dwd.meta import codec
from dwd.meta.core.outcome import encode_outcome
from dwd.meta.proposer import EXPIRED
from dwd.node.gateway_workers.calls import Called, Handlers, Verb
from dwd.node.gateway_workers.messages import AGE, ROUND, Findings, News
from dwd.node.gateway_workers.outside.passed import PassedRequests
from dwd.node.gateway_workers.requests import decode_finished
from dwd.node.metadata import Metadata
from dwd.node.network import Network
from dwd.runtime.tasks import Tasks


class Desk:
    """Serves all workers of a node."""

    def __init__(
        self,
        network: Network,
        metadata: Metadata,
        store: ErasureBlockStore,
        server: S3Server,
        fragments: FragmentServer,
        seam: Seam,
        *,
        await_first_check: Callable[[], Awaitable[None]],
    ) -> None:
        self._seam, self._await_first_check = seam, await_first_check
        self.fragments = fragments
        self._network, self._store, self._server = network, store, server
        self._host, self._meta, self._databases = metadata.host, metadata.client, metadata.databases

    def handlers(self, tasks: Tasks) -> Handlers:
        """Returns the handlers for one worker. `tasks` ends with that worker."""
        return {
            Verb.READ_ROUND: self._read_round,
            Verb.PROPOSE: self._propose,
            Verb.ANSWER: self._answer,
            Verb.CONFIRM: self._confirm,
            **PassedRequests(self._server, tasks).handlers(),
        }

    def watch_routes(self, changed: Callable[[], None]) -> Callable[[], None]:
        """Calls `changed` whenever the route to a node changes. Returns a function that unsubscribes."""
        return self._network.routes.watch(changed)

    def news(self) -> News:
        network, databases = self._network, self._databases
        sound = filter(self._host.serves, self._host.groups())
        return News(
            credential=network.certificate.identity.credential,
            addresses={node: at for node in network.membership.committed() if (at := network.channels.leads_to(node))},
            groups={group: (databases.live_number(group), databases.version(group)) for group in sound},
            objectives=self._server.meter.objectives,
            suspects=frozenset(one for tell in self._seam.suspects for one in tell() if one and one.isascii()),
        )

    def take(self, found: Findings) -> None:
        """Passes a worker's report to the components that process the same data for the daemon."""
        self._store.reports.put_back(found.reports)
        if found.reports and self._store.reports.on_report is not None:
            self._store.reports.on_report()
        for device, block, index in found.leftovers:
            self._store.leftovers.add(device, FragmentKey(block, index))
        for bucket, line in found.log_lines:
            self._server.logs.keep_line(bucket, line)
        for node in found.silent:
            self._network.channels.suspect(node)
        self._databases.meter.absorb(found.traffic)
        self._server.meter.absorb(found.counts)
        for request in decode_finished(found.requests):
            self._seam.finish(request)

    async def _read_round(self, call: Called) -> bytes:
        group = self._group(call)
        index = await self._host.read_index(group, deadline=call.deadline)
        return ROUND.pack(index, self._databases.live_number(group))

    async def _propose(self, call: Called) -> bytes:
        outcome, ambiguous = await self._meta.route(self._group(call), call.payload, deadline=call.deadline)
        if ambiguous and (
            isinstance(outcome, WrongShard) or (isinstance(outcome, DwError) and outcome.code == EXPIRED)
        ):
            raise OutcomeUnknown(
                "meta.outcome_unknown", "the session or the shard ended while the command was on its way"
            )
        return encode_outcome(outcome)

    async def _answer(self, call: Called) -> bytes:
        query = codec.decode_question(call.payload)
        return codec.encode_answer(await self._meta.read_group(self._group(call), query, deadline=call.deadline))

    async def _confirm(self, _call: Called) -> bytes:
        """Also waits for the stale-disk check, because a worker starts serving after the first reply."""
        await self._meta.freshness.ensure()
        await self._await_first_check()
        return AGE.pack(self._meta.freshness.age_seconds())

    def _group(self, call: Called) -> GroupId:
        """Raises Unavailable if the worker may have authorized a caller from a quarantined control group replica."""
        if not self._host.serves(CONTROL_GROUP):
            self._meta.freshness.require()
        return GroupId(call.subject)
