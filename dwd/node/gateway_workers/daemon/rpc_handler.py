"""Handles the calls of gateway workers, provides the daemon's state to them, and processes their reports."""

from collections.abc import Awaitable, Callable

from dwd.api.s3.server import S3Server
from dwd.base.admission import Admission
from dwd.base.ids import CONTROL_GROUP, GroupId
from dwd.blocks.devices.volumes.fragment import FragmentKey
from dwd.blocks.pins.registry import PinRegistry
from dwd.blocks.rpc.server import FragmentServer
from dwd.blocks.store import ErasureBlockStore
from dwd.meta import codec
from dwd.meta.core.outcome import encode_outcome
from dwd.net.middleware.chain import Middleware
from dwd.node.config.running import RunningSettings
from dwd.node.gateway_workers.daemon.checked_requests import CheckedRequests
from dwd.node.gateway_workers.daemon.forwarded_requests import ForwardedRequests
from dwd.node.gateway_workers.local_socket import PassLocal
from dwd.node.gateway_workers.messages import AGE, ROUND, DaemonState, WorkerReport
from dwd.node.gateway_workers.requests import decode_finished
from dwd.node.metadata import Metadata
from dwd.node.network import Network
from dwd.node.processes.calls import Handlers, IpcCall, Verb
from dwd.runtime.observability import watched_requests
from dwd.runtime.tasks import Tasks


class WorkerRpcHandler:
    """Serves all workers of a node."""

    def __init__(
        self,
        network: Network,
        metadata: Metadata,
        store: ErasureBlockStore,
        server: S3Server,
        fragments: FragmentServer,
        middleware: Middleware,
        *,
        running: RunningSettings,
        await_first_check: Callable[[], Awaitable[None]],
        pass_local: PassLocal | None = None,
        stopping: Callable[[], Admission | None] = lambda: None,
        pins: PinRegistry | None = None,
    ) -> None:
        self.pins = pins or PinRegistry()
        self._stopping, self._running = stopping, running
        self._middleware, self._await_first_check = middleware, await_first_check
        self.fragments, self.pass_local = fragments, pass_local
        self._network, self._store, self._server = network, store, server
        self._host, self._meta, self._databases = metadata.host, metadata.client, metadata.databases

    def handlers(self, tasks: Tasks) -> Handlers:
        """Returns the call handlers for one worker. `tasks` must be closed when that worker exits."""
        return {
            Verb.READ_ROUND: self.run_read_index,
            Verb.PROPOSE: self._propose,
            Verb.ANSWER: self._run_query,
            Verb.CONFIRM: self._confirm_freshness,
            Verb.REFRESH: self._refresh_view,
            **ForwardedRequests(self._server, tasks).handlers(),
            **CheckedRequests(self._middleware, tasks).handlers(),
        }

    def watch_routes(self, changed: Callable[[], None]) -> Callable[[], None]:
        """Calls `changed` whenever the route to a node changes. Returns a function that unsubscribes."""
        return self._network.routes.watch(changed)

    def news(self) -> DaemonState:
        """Returns the daemon's current state, which heartbeats send to the workers."""
        network, databases = self._network, self._databases
        sound = filter(self._host.serves, self._host.groups())
        return DaemonState(
            credential=network.certificate.identity.credential,
            addresses={
                node: route
                for node in network.membership.get_committed_addresses()
                if (route := network.channels.leads_to(node))
            },
            groups={group: (databases.generation_number(group), databases.version(group)) for group in sound},
            settings=self._running.current,
            s3_certificate=self._running.certificate,
            objectives=self._server.meter.objectives,
            suspects=frozenset(filter(str.isascii, self._middleware.suspects.names)),
            suspects_generation=self._middleware.suspects.generation,
            stopping=self._stopping(),
            is_overloaded=self._server.queue.is_overloaded(),
            is_setting_up=self._server.is_setting_up(),
            traces=watched_requests.list_filters(self._server.clock.monotonic()),
            sampling_secret=self._middleware.sampling_secret,
        )

    def apply_report(self, found: WorkerReport) -> None:
        """Passes the bad fragments, access log lines, counts and other data in a worker's report to their consumers."""
        self._store.reports.put_back(found.reports)
        if found.reports and self._store.reports.on_report is not None:
            self._store.reports.on_report()
        for device, block, index in found.leftovers:
            self._store.leftovers.add(device, FragmentKey(block, index))
        for bucket, line in found.log_lines:
            self._server.logs.buffer_line(bucket, line)
        for node in found.silent:
            self._network.channels.suspect(node)
        self._databases.meter.merge(found.traffic)
        self._server.meter.merge_counts(found.counts)
        for refusal in found.refusals:
            self._middleware.refusals.add(refusal)
        for request in decode_finished(found.requests):
            self._middleware.finish(request)

    async def run_read_index(self, call: IpcCall) -> bytes:
        group = self._require_group(call)
        index = await self._host.read_index(group, deadline=call.deadline)
        return ROUND.pack(index, self._databases.generation_number(group))

    async def _propose(self, call: IpcCall) -> bytes:
        outcome, ambiguous = await self._meta.propose_encoded(
            self._require_group(call), call.payload, deadline=call.deadline
        )
        return bytes([ambiguous]) + encode_outcome(outcome)

    async def _run_query(self, call: IpcCall) -> bytes:
        query = codec.decode_question(call.payload)
        return codec.encode_answer(
            await self._meta.read_group(self._require_group(call), query, deadline=call.deadline)
        )

    async def _confirm_freshness(self, _call: IpcCall) -> bytes:
        """Confirms that this node's replica of the control Raft group is up to date.

        Returns the encoded number of seconds since the replica was last known to be up to date.

        The call also waits for the startup check of whether this region's disks were rolled back. A worker starts
        serving as soon as it has its first reply to this call.
        """
        await self._meta.freshness.ensure()
        await self._await_first_check()
        return AGE.pack(self._meta.freshness.age_seconds())

    async def _refresh_view(self, call: IpcCall) -> bytes:
        await self._meta.refresh_view(deadline=call.deadline)
        return b""

    def _require_group(self, call: IpcCall) -> GroupId:
        """Returns the Raft group that the call is for.

        Raises Unavailable if this node's replica of the control group is quarantined. The worker may have used that
        replica to authorize its client.
        """
        if not self._host.serves(CONTROL_GROUP):
            self._meta.freshness.require()
        return GroupId(call.subject)
