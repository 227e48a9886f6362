"""Sets up a node's links to other regions, and the workers and handlers that use them.

A federation is a set of clusters, called regions, that replicate to each other. Nothing here runs until this cluster
joins one. The workers start when the first federation configuration reaches the control Raft group, which holds the
cluster-wide state.
"""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import replace
from functools import partial

from dwd.api.admin.context import RegionContext
from dwd.api.admin.deleted_keys import convert_pages
from dwd.api.admin.settings.inheritance import list_inherited_settings
from dwd.api.s3.rpc.forwarding import Forwarding
from dwd.base.clock import Rng
from dwd.base.errors import Unavailable
from dwd.base.ids import CONTROL_GROUP, ClusterId, NodeId
from dwd.base.regions import Federation
from dwd.features.audit.retention.anchors.region import serve_anchor_requests
from dwd.meta.core.control.state import Part
from dwd.meta.core.versions import NEWEST, OLDEST_SERVED
from dwd.meta.jobs.store import JobStore
from dwd.meta.view import ControlView
from dwd.net.keys.keyring import Keyring
from dwd.node.context import NodeContext
from dwd.node.network import Network
from dwd.node.object_workers import webhooks
from dwd.objects.context import Context
from dwd.objects.old_disks import require_caught_up
from dwd.objects.regions_port import STARTING
from dwd.regions.accounts.receiver import AccountReceiver
from dwd.regions.accounts.sender import AccountSender
from dwd.regions.conditional.decider import Decider
from dwd.regions.conditional.handover import Handover
from dwd.regions.conditional.writer import ConditionalWriter
from dwd.regions.conflicts.worker import CONDITIONAL, OPEN, Resolver
from dwd.regions.failover.auto_failover import AutoFailover
from dwd.regions.failover.catch_up import CatchUp
from dwd.regions.failover.context import FailoverContext
from dwd.regions.failover.facts_reader import FactsReader
from dwd.regions.failover.isolation import Isolation, get_isolation_policy
from dwd.regions.failover.loss_counter import LossCounter
from dwd.regions.failover.peer_versions import VersionedLinks, serve_active_version
from dwd.regions.failover.readiness import ReadinessMonitor
from dwd.regions.failover.region_prober import RegionProber
from dwd.regions.failover.write_gate import WriteGate
from dwd.regions.membership.config_gossip import ConfigGossip
from dwd.regions.membership.config_paxos import ConfigPaxos
from dwd.regions.membership.enrolment import Enrolment
from dwd.regions.membership.ports import Links
from dwd.regions.membership.route_finder import RouteFinder
from dwd.regions.membership.rpc.links import GrpcLinks
from dwd.regions.replication.anti_entropy import AntiEntropy
from dwd.regions.replication.copies import CopyCheck
from dwd.regions.replication.delegation import Delegates
from dwd.regions.replication.drop_copies import DropCopiesKind, LeftBuckets
from dwd.regions.replication.horizon_check import HorizonCheck
from dwd.regions.replication.lag_watch import LagWatch
from dwd.regions.replication.left_copies import is_drop_pending
from dwd.regions.replication.levels import Levels
from dwd.regions.replication.object_replicator import require_counted
from dwd.regions.replication.read_through_client import ReadThroughClient
from dwd.regions.replication.read_through_server import ReadThroughServer
from dwd.regions.replication.receiver import Receiver
from dwd.regions.replication.remote_usage import RemoteUsage
from dwd.regions.replication.restore_checks import RestoreChecks
from dwd.regions.replication.rollback.guard import GuardedLinks
from dwd.regions.replication.rollback.watermarks import ASK_SECONDS, Watermarks
from dwd.regions.replication.rollback.worker import RollbackWatch
from dwd.regions.replication.rpc.delegation import call_delegate, serve_delegation
from dwd.regions.replication.seeded import SeedWatch
from dwd.regions.replication.sender import Sender
from dwd.regions.replication.throttle import Throttle
from dwd.regions.replication.uploads import UploadLister
from dwd.regions.settings import WhenCutOff
from dwd.regions.strong.payload_transfer import PayloadTransfer
from dwd.regions.strong.proposer import Proposer
from dwd.regions.strong.quorum_client import QuorumClient
from dwd.regions.strong.reader import StrongReader
from dwd.regions.strong.reconciler import StrongReconciler
from dwd.regions.strong.switch import Switch
from dwd.regions.strong.unused_votes import UnusedVotes
from dwd.regions.strong.vote_recovery import VoteRecovery
from dwd.regions.strong.voter import Voter
from dwd.regions.strong.writer import StrongWriter
from dwd.runtime.config.values import Address
from dwd.runtime.pacing import PACE_FULL
from dwd.runtime.tasks import Tasks
from dwd.runtime.workers import WorkerRunner, WorkerState


class NodeRegions:
    """The node's cross-region components. They register handlers, so they are built before the listener starts."""

    forwarding: Forwarding
    """Forwards requests to other regions. `open` sets this attribute."""
    listen: Callable[[], Awaitable[None]]
    """Starts the listener for other regions, if one is configured. Raises Unavailable if the port is taken."""
    require_current_regions: Callable[[], Awaitable[None]]
    """Raises VersionRefused if this node starts this release for the first time, beside a region that is too old."""
    _advertise: Address
    _address = ""
    _routes: RouteFinder | None = None

    def __init__(
        self,
        *,
        cluster: ClusterId,
        links: Links,
        objects: Context,
        ring: Keyring,
        rng: Rng,
        tasks: Tasks,
        workers: WorkerRunner,
    ) -> None:
        meta, clock = objects.meta, objects.clock
        self._view, self._workers, self._tasks = meta.view, workers, tasks
        self._watermarks = watermarks = Watermarks(meta=meta, links=links, clock=clock)
        purged = GuardedLinks(links, watermarks.require_purged, clock)
        current = GuardedLinks(links, watermarks.require_current, clock)
        paxos = ConfigPaxos(meta=meta, links=links, clock=clock, rng=rng)
        gossip = ConfigGossip(meta=meta, paxos=paxos, clock=clock)
        lag = LagWatch(meta=meta, clock=clock)
        throttle = Throttle(meta=meta, lag=lag, clock=clock)
        accounts = AccountSender(
            meta=meta, links=links, ring=ring, clock=clock, tasks=tasks, wake=partial(workers.wake, AccountSender.name)
        )
        gate = WriteGate(
            meta=meta, links=links, paxos=paxos, accounts=accounts, throttle=throttle, disks=watermarks, clock=clock
        )
        anti_entropy = AntiEntropy(meta=meta, links=purged, clock=clock, silences=gossip.silences)
        prober = RegionProber(meta=meta, links=links, lag=lag, anti_entropy=anti_entropy, clock=clock)
        wake, is_paused = partial(workers.wake, Sender.name), partial(_is_paused, workers, Sender.name)
        sender = Sender(context=objects, links=purged, throttle=throttle, tasks=tasks, wake=wake, is_paused=is_paused)
        switch, self._reconciler, self._votes = serve_strong_buckets(
            objects, links=links, paxos=paxos, gate=gate, sender=sender, watermarks=watermarks, rng=rng
        )
        self._catch_up = catch_up = CatchUp(meta=meta, links=links, gate=gate, accounts=accounts, clock=clock)
        failover = FailoverContext(
            meta=meta, paxos=paxos, gate=gate, prober=prober, anti_entropy=anti_entropy, clock=clock, catch_up=catch_up
        )
        facts = FactsReader(meta=meta, links=links, lag=lag, find_absent_voters=switch.find_absent_voters, clock=clock)
        self._readiness = ReadinessMonitor(
            meta=meta, links=links, read_matrix=failover.read_health_matrix, facts=facts, clock=clock
        )
        self.context = RegionContext(
            links=links,
            objects=objects,
            paxos=paxos,
            lag=lag,
            throttle=throttle,
            anti_entropy=anti_entropy,
            gossip=gossip,
            webhooks=webhooks(meta.view, ring),
            enrolment=Enrolment(cluster=cluster, meta=meta, paxos=paxos, clock=clock),
            accounts=accounts,
            failover=replace(failover, readiness=self._readiness),
            sender=sender,
            strong=switch,
            leaving=DropCopiesKind(meta=meta, links=current, clock=clock),
            warnings=self._list_warnings,
        )
        self._build_internal_parts(objects, links, ring, purged, current)

    def _build_internal_parts(
        self, objects: Context, links: Links, ring: Keyring, purged: Links, current: Links
    ) -> None:
        """Builds the workers and request handlers that the admin API does not use."""
        meta, clock, sender = objects.meta, objects.clock, self.context.sender
        self._first_check = objects.regions.first_check = asyncio.Event()
        confirmed = self._watermarks.require_confirmed
        self._resolver = Resolver(objects, self.context.webhooks, self._watermarks.require_caught_up)
        self._account_receiver = AccountReceiver(
            meta=meta,
            links=links,
            ring=ring,
            clock=clock,
            require_confirmed=confirmed,
            is_drop_pending=partial(is_drop_pending, meta, clock),
            share_records=partial(convert_pages, meta, clock, ring),
        )
        self._rollback = RollbackWatch(
            meta=meta,
            links=links,
            watermarks=self._watermarks,
            accounts=self._account_receiver,
            anti_entropy=self.context.anti_entropy,
            learn_pacts=self.context.strong.sync_strong_configs,
            clock=clock,
        )
        self._seeded = SeedWatch(meta=meta, links=current, clock=clock)
        objects.regions.lenders = ReadThroughClient(objects, links)
        self._isolation = objects.regions.lease = Isolation(meta.view, clock)
        usage = RemoteUsage(meta=meta, links=links, clock=clock)
        objects.quotas.abroad, objects.regions.copies = usage.read_remote_usage, usage
        objects.regions.removals = usage
        objects.regions.disks = self.context.failover.gate
        objects.regions.uploads = UploadLister(meta=meta, links=current, clock=clock)
        ReadThroughServer(objects, sender.make_replicator).serve(current)
        CopyCheck(objects).serve(current)
        objects.restores.remote = RestoreChecks(objects, current, self.context.accounts.has_same_accounts)
        serve_anchor_requests(links, meta, clock)
        serve_active_version(meta, links)
        self.context.failover.prober.summarize_return = self._catch_up.summarize
        self._loss_counter = LossCounter(meta=meta, links=links, clock=clock)
        receiver = Receiver(objects, HorizonCheck(meta, purged, clock))
        receiver.serve(purged)
        Levels(context=objects, links=current, sender=sender, lag=self.context.lag).serve()
        decider = Decider(objects, Handover(self.context.failover.gate.fetch_status, clock), sender.make_replicator)
        decider.serve(current)
        objects.regions.conditional_writes = ConditionalWriter(objects, current, decider, receiver.receive_offer)

    @classmethod
    @asynccontextmanager
    async def open(
        cls, node_context: NodeContext, network: Network, objects: Context, tasks: Tasks, workers: WorkerRunner
    ) -> AsyncIterator[NodeRegions]:
        """Builds the links and components. Call `listen` once the features have added their checks and handlers."""
        listen, view = node_context.settings.listen.regions, objects.meta.view
        links = GrpcLinks(
            listen="" if listen is None else str(listen),
            proxies=node_context.settings.cluster.proxies_by_region,
            credential=network.certificate.identity.credential,
            federation=lambda: None if view.topology_or_none() is None else view.federation(),
            clock=node_context.clock,
            count_nodes=lambda: len(view.topology().nodes),
            check_request=partial(require_counted, view),
        )
        async with AsyncExitStack() as stack:
            stack.push_async_callback(links.close)
            versioned = VersionedLinks(links, node_context.clock)
            regions = cls(
                cluster=node_context.identity.cluster_id,
                links=versioned,
                objects=objects,
                ring=node_context.keyring,
                rng=node_context.rng,
                tasks=tasks,
                workers=workers,
            )
            stack.callback(OPEN.watch(lambda: regions._resolver.open_records))
            stack.callback(CONDITIONAL.watch(lambda: regions._resolver.conditional_records))
            regions.context.failover.prober.is_outdated = versioned.is_outdated
            regions.forwarding = Forwarding(links, view.federation)
            sender, call = regions.context.sender, partial(call_delegate, network.channels)
            sender.delegates = Delegates(node=node_context.identity.node_id, view=view, call=call, clock=objects.clock)
            serve_delegation(network.server, sender.send_for_leader)
            offer = partial(list_inherited_settings, view, node_context.running.describe)
            links.serve_join_requests(partial(regions.context.enrolment.admit, list_settings=offer))
            network.certificate.add_listener(links)
            regions._routes = RouteFinder(
                node=node_context.identity.node_id, meta=objects.meta, links=links, clock=objects.clock
            )
            links.list_fallbacks = regions._routes.list_fallbacks
            stack.callback(view.watch(links.reload_federation, frozenset({Part.REGIONS})))
            stack.callback(view.watch(links.reload_fallbacks, frozenset({Part.RECORDS, Part.TOPOLOGY})))
            stack.enter_context(regions.context.lag.export_gauges())
            stack.enter_context(regions.context.failover.prober.export_gauges())
            stack.callback(regions._readiness.export_gauge())
            stack.callback(regions._catch_up.export_gauge())
            regions.context = replace(regions.context, knock=links.probe_listener, address=lambda: regions._address)
            regions.require_current_regions = partial(
                _require_current_regions, node_context.identity.node_id, view, versioned
            )
            regions.listen = partial(regions._listen_once_upgraded, links, listen)
            regions._advertise = node_context.settings.advertise
            yield regions

    async def _listen_once_upgraded(self, links: GrpcLinks, address: Address | None) -> None:
        """Starts the listener. To the other regions, an old store is down until it has upgraded itself."""
        is_old = self.context.objects.meta.version(CONTROL_GROUP) < OLDEST_SERVED
        if is_old and self._view.topology_or_none() is not None and self._view.federation() is not None:
            self._run_once_when(lambda _: True, lambda: self._tasks.spawn(self._listen(links, address), name="listen"))
        else:
            await self._listen(links, address)

    async def _listen(self, links: GrpcLinks, address: Address | None) -> None:
        port = await links.start()
        if address is not None and self._routes is not None:
            self._routes.listener = replace(address, port=port)
        if address is not None and not (address.is_wildcard and self._advertise.is_loopback):
            self._address = str(replace(self._advertise if address.is_wildcard else address, port=port))

    def start(self, jobs: JobStore | None = None) -> None:
        """Starts the workers once this cluster is in a federation.

        If `jobs` is given, it also starts the worker that deletes the local copies of buckets that moved to other
        regions.
        """
        self._run_once_when(lambda _: True, self._start_workers)
        if jobs is not None:
            objects = self.context.objects
            left = LeftBuckets(meta=objects.meta, kind=self.context.leaving, jobs=jobs, clock=objects.clock)
            self._run_once_when(lambda _: True, partial(self._workers.add, left))
        self._run_once_when(
            lambda federation: bool(federation.charter.pacts), partial(self._workers.add, self._votes, pace=PACE_FULL)
        )

    def watch_service(self, is_ready: Callable[[], bool], is_open: Callable[[Federation], Awaitable[bool]]) -> None:
        """Makes the region catch up after each outage before it takes clients, once this cluster is in a federation.

        `is_ready` is the node's readiness. `is_open` says whether the federation sends clients to this region.
        """
        catch_up, presence = self._catch_up, self._catch_up.presence

        def can_serve(federation: Federation) -> bool:
            if not is_ready():
                return False
            is_isolated = bool(self._explain_isolation(federation))
            catch_up.note_ready(federation, is_isolated=is_isolated)
            return not is_isolated

        async def takes_clients(federation: Federation) -> bool:
            return not self._explain_isolation(federation) and await is_open(federation)

        def wake() -> None:
            self._workers.wake(presence.name)
            self._workers.wake(catch_up.name)

        def start() -> None:
            self._workers.add(presence, pace=PACE_FULL)
            self._workers.add(catch_up, pace=PACE_FULL)
            _ = self._tasks.spawn(presence.watch(can_serve, wake), name=presence.name)

        catch_up.is_open = takes_clients
        self._run_once_when(lambda _: True, start)

    async def wait_for_rollback_check(self) -> None:
        """Waits for the startup check, which asks other regions whether this region's disks were rolled back.

        Returns at once outside a federation. Raises Unavailable.
        """
        if self._view.federation() is not None:
            clock = self.context.objects.clock
            await self.context.objects.regions.await_first_check(clock, deadline=clock.monotonic() + 2 * ASK_SECONDS)

    def why_not_ready(self) -> str:
        """Returns why the node is not ready, or an empty string.

        The node is ready only after the reachable regions have confirmed that this region's disks were not rolled back.
        """
        if self._view.topology_or_none() is None or (federation := self._view.federation()) is None:
            return ""
        try:
            require_caught_up(self._view, federation)
        except Unavailable as error:
            return error.message
        return "" if self._first_check.is_set() else STARTING

    def explain_diversion(self, federation: Federation) -> str:
        """Returns why load balancers should send clients to another region, or an empty string."""
        return self._explain_isolation(federation) or self._catch_up.why_diverted(federation)

    def answer_probe(self, federation: Federation) -> str:
        """Notes that a load balancer has reached this node, and returns `explain_diversion`."""
        self._catch_up.presence.note_probe()
        return self.explain_diversion(federation)

    def explain_no_fallback(self, federation: Federation) -> str:
        """Returns why this region should not get clients even if no other one takes them, or an empty string."""
        return self._catch_up.why_no_fallback(federation)

    def _explain_isolation(self, federation: Federation) -> str:
        if get_isolation_policy(self._view, federation) is WhenCutOff.SERVE:
            return ""
        return self._isolation.why_diverted(federation) or self._watermarks.why_unconfirmed()

    def _list_warnings(self) -> Iterator[str]:
        if why := self._watermarks.why_unconfirmed():
            yield why
        if (federation := self._view.federation()) is not None and (why := self._catch_up.describe(federation)):
            yield why
        yield from self._reconciler.unused.iter_warnings()

    def _run_once_when(self, condition: Callable[[Federation], bool], action: Callable[[], object]) -> None:
        def check() -> None:
            if (
                self._view.topology_or_none() is not None
                and self.context.objects.meta.version(CONTROL_GROUP) >= OLDEST_SERVED
                and (federation := self._view.federation())
                and condition(federation)
            ):
                unwatch()
                action()

        unwatch = self._view.watch(check, frozenset({Part.REGIONS}))
        check()

    def _start_workers(self) -> None:
        context, view = self.context, self._view
        _ = self._tasks.spawn(self._watermarks.check_at_start(self._first_check), name=RollbackWatch.name)
        for worker in (
            context.gossip,
            context.failover.gate,
            context.failover.prober,
            AutoFailover(context.failover, self._loss_counter),
            context.accounts,
            self._resolver,
            self._account_receiver,
            context.sender,
            context.lag,
            self._reconciler,
            self._rollback,
            self._readiness,
        ):
            self._workers.add(worker, pace=PACE_FULL)
        if self._routes is not None:
            self._workers.add(self._routes, pace=PACE_FULL)
            view.watch(partial(self._workers.wake, RouteFinder.name), frozenset({Part.REGIONS}))
        self._workers.add(context.anti_entropy)
        self._workers.add(self._seeded, pace=PACE_FULL)
        view.watch(self._seeded.invalidate, frozenset({Part.REGIONS}))
        view.watch(partial(self._workers.wake, WriteGate.name), frozenset({Part.REGIONS}))
        view.watch(partial(self._workers.wake, AutoFailover.name), frozenset({Part.REGIONS}))
        view.watch(context.accounts.on_accounts_changed, frozenset({Part.ACCOUNTS, Part.REGIONS}))
        view.watch(self._resolver.on_control_changed, frozenset({Part.BUCKETS, Part.REGIONS, Part.REMOTES}))
        view.watch(partial(self._workers.wake, self._account_receiver.name), frozenset({Part.ACCOUNTS}))
        view.watch(partial(self._workers.wake, RollbackWatch.name), frozenset({Part.ACCOUNTS}))
        view.watch(context.lag.invalidate, frozenset({Part.BUCKETS, Part.REGIONS}))
        view.watch(context.sender.on_control_changed, frozenset({Part.BUCKETS, Part.REGIONS, Part.TOPOLOGY}))


def serve_strong_buckets(
    objects: Context,
    *,
    links: Links,
    paxos: ConfigPaxos,
    gate: WriteGate,
    sender: Sender,
    watermarks: Watermarks,
    rng: Rng,
) -> tuple[Switch, StrongReconciler, VoteRecovery]:
    """Starts to serve strongly consistent buckets to clients and other regions.

    Returns the `Switch`, with which operators change a bucket's consistency, and two workers for the caller to start.
    """
    meta = objects.meta
    quorums = QuorumClient(meta=meta, links=links, clock=objects.clock)
    recovery = VoteRecovery(meta=meta, quorums=quorums, clock=objects.clock)
    proposer = Proposer(context=objects, quorums=quorums, rng=rng)
    payloads = PayloadTransfer(meta=meta, quorums=quorums, links=links, sender=sender)
    reader = StrongReader(meta=meta, quorums=quorums, proposer=proposer, payloads=payloads)
    switch = Switch(
        context=objects,
        quorums=quorums,
        links=links,
        paxos=paxos,
        reading=reader,
        memory=recovery,
        watermarks=watermarks,
        follow=gate.apply_config,
    )
    Voter(meta=meta, quorums=quorums, memory=recovery).serve()
    unused = UnusedVotes(meta, objects.clock)
    objects.regions.strong_reads = reader
    objects.regions.strong_writes = StrongWriter(meta=meta, proposer=proposer, payloads=payloads, unused=unused)
    return (
        switch,
        StrongReconciler(context=objects, proposer=proposer, reading=reader, switch=switch, unused=unused),
        recovery,
    )


async def _require_current_regions(node: NodeId, view: ControlView, links: VersionedLinks) -> None:
    topology = view.topology_or_none()
    row = topology.node(node) if topology else None
    if row is not None and row.version_newest < NEWEST and (federation := view.federation()) is not None:
        await links.require_none_outdated(federation.peers())


def _is_paused(workers: WorkerRunner, name: str) -> bool:
    return any(worker.name == name and worker.state is WorkerState.PAUSED for worker in workers.snapshot())
