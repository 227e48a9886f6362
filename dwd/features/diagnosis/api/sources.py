"""Gathers facts for `dwctl doctor`.

Each public function reads one source of facts, and returns a callback that adds the results to a `Facts` object.
"""

import asyncio
import ipaddress
import os
from collections.abc import Callable, Iterator, Mapping
from dataclasses import replace
from functools import partial
from operator import attrgetter
from weakref import WeakKeyDictionary

from dwd.api.admin import profiles
from dwd.api.admin.context import PEER_SECONDS
from dwd.api.admin.rpc import devices as device_calls
from dwd.api.admin.rpc.snapshot import decode_snapshot
from dwd.api.admin.rpc.status import cluster_status
from dwd.api.admin.rpc.workers import list_workers
from dwd.api.admin.snapshot import Certificate
from dwd.base.ids import hex_id, job_name, stamp_ms
from dwd.base.json_form import from_json
from dwd.base.units import DAY_MS, join_first_few, natural_sort_key
from dwd.base.work import collect
from dwd.blocks.placement.core.choice import choose_profile
from dwd.blocks.placement.goals import group_buckets_by_policy, iter_pages_with_goal
from dwd.blocks.placement.settings import AUTOMATIC_LAYOUT
from dwd.cluster.survival.core.goals import GoalState
from dwd.cluster.survival.core.verdict import Outcome
from dwd.features.context import FeatureContext
from dwd.features.diagnosis.api.bundle_files import MACHINE, fetch_bundle_file
from dwd.features.diagnosis.core.facts import (
    Bucket,
    ClosedPort,
    Device,
    Facts,
    Job,
    MissedGoal,
    SingleLoss,
    Source,
    Worker,
)
from dwd.features.diagnosis.core.machine import Machine
from dwd.meta.core.control.job_rows import JobState
from dwd.meta.core.control.layouts import has_room_for_layout
from dwd.meta.core.control.rows import NodeRow, Standing
from dwd.meta.view import BUCKETS_A_TURN, ControlView
from dwd.objects.access.facts import list_absent_keys
from dwd.objects.iam.policy_index import PolicyIndex
from dwd.pb.admin.v1 import admin_pb2
from dwd.runtime.concurrency import fan_out, for_each_concurrent
from dwd.runtime.turns import run_in_steps
from dwd.runtime.workers import WorkerState

Addition = Callable[[Facts], Facts]
CONNECTIONS_AT_ONCE = 64


async def read_status_facts(context: FeatureContext) -> Addition:
    reply = await cluster_status(context)
    snapshot = decode_snapshot(reply)
    certificates = (*snapshot.certificates, *_list_operator_certificates(context))
    return lambda facts: replace(
        facts,
        nodes=snapshot.nodes,
        groups=snapshot.groups,
        certificates=certificates,
        objects=reply.usage.objects or reply.last_known.usage.objects,
        single_losses=tuple(map(_decode_single_loss, reply.if_lost)),
        is_redundancy_unknown=bool(reply.uncounted_shards) and reply.health != "healthy",
        has_unreadable_blocks=reply.redundancy.stored.device_failures_tolerated < 0,
        underprotected_blocks=reply.redundancy.stored.underprotected_blocks,
        unconverted_buckets=tuple(reply.redundancy.stored.unconverted_buckets),
    )


def _decode_single_loss(worst: admin_pb2.WorstLoss) -> SingleLoss:
    outcome, reason = Outcome(worst.verdict.outcome), worst.verdict.reason
    return SingleLoss(level=worst.level, domain=worst.domains[0], outcome=outcome, reason=reason, command=worst.command)


def _list_operator_certificates(context: FeatureContext) -> Iterator[Certificate]:
    for row in context.meta.view.operators().operators:
        if row.expires_unix_ms and row.standing is Standing.ENABLED:
            yield Certificate(
                kind="operator", name=row.name, begins_ms=stamp_ms(row.changed), ends_ms=row.expires_unix_ms
            )


async def read_machine_facts(context: FeatureContext) -> Addition:
    async def fetch(row: NodeRow) -> Machine:
        return replace(from_json(Machine, (await fetch_bundle_file(context, row.node, MACHINE)).content), node=row.name)

    rows = sorted(context.meta.view.topology().nodes, key=lambda row: natural_sort_key(row.name))
    reports = tuple((await fan_out(rows, fetch)).values())
    responded = {report.node for report in reports}
    return lambda facts: replace(
        facts, machines=reports, missing=_add_unresponsive_nodes(context, facts, Source.MACHINES, responded)
    )


async def probe_ports(context: FeatureContext) -> Addition:
    closed: list[ClosedPort] = []

    async def connect(place: tuple[NodeRow, str, str]) -> None:
        row, listener, address = place
        target = _resolve_target(address, row.addresses.grpc)
        if target is not None and (error := await _probe_port(*target)):
            closed.append(ClosedPort(node=row.name, listener=listener, address=address, error=error))

    rows = context.meta.view.topology().nodes
    places = [
        (row, *endpoint) for row in rows for endpoint in (("s3", row.addresses.s3), ("admin", row.addresses.admin))
    ]
    await for_each_concurrent(places, connect, at_once=CONNECTIONS_AT_ONCE)
    return lambda facts: replace(facts, closed_ports=tuple(sorted(closed, key=lambda port: (port.node, port.listener))))


def _resolve_target(address: str, grpc: str) -> tuple[str, int] | None:
    """Returns the host and port at which other nodes reach a listener, or None if it is local only."""
    host, _, port = address.rpartition(":")
    host, grpc_host = host.strip("[]"), grpc.rpartition(":")[0].strip("[]")
    if not port.isdigit() or (_has_ip_property(host, "is_loopback") and not _has_ip_property(grpc_host, "is_loopback")):
        return None
    return grpc_host if _has_ip_property(host, "is_unspecified") else host, int(port)


def _has_ip_property(host: str, quality: str) -> bool:
    try:
        return bool(getattr(ipaddress.ip_address("127.0.0.1" if host == "localhost" else host), quality))
    except ValueError:
        return False


async def _probe_port(host: str, port: int) -> str:
    try:
        async with asyncio.timeout(PEER_SECONDS):
            _, writer = await asyncio.open_connection(host, port)
    except TimeoutError:
        return f"no response within {PEER_SECONDS:.0f} s"
    except OSError as error:
        return os.strerror(error.errno) if error.errno and error.errno > 0 else str(error)
    writer.close()
    return ""


async def read_device_facts(context: FeatureContext) -> Addition:
    reply, now_ms = await device_calls.list_devices(context), context.clock.unix_ms()
    serving = [device for device in reply.devices if device.state not in {"lost", "retired"}]
    device_facts = tuple(
        Device(
            id=device.id,
            node=device.node_name,
            state=device.state,
            reason=device.reason,
            errors=device.errors,
            avoided_by=tuple(avoidance.node_name for avoidance in device.avoided),
            unscrubbed_days=(now_ms - device.scrub.began_unix_ms) / DAY_MS
            if device.fragments and device.scrub.began_unix_ms
            else 0.0,
            scrub_period_days=device.scrub.period_days,
            path=device.path,
            used_bytes=device.used_bytes,
            usable_bytes=max(0, device.free_bytes - device.reserve_bytes),
            is_rotating=device.scrub.rotating,
        )
        for device in serving
        if device.answered
    )
    responded = {row.name for row in context.meta.view.topology().nodes} - {
        d.node_name for d in serving if not d.answered
    }
    return lambda facts: replace(
        facts,
        devices=device_facts,
        scrub_period_days=reply.scrub_period_days,
        missing=_add_unresponsive_nodes(context, facts, Source.DEVICES, responded),
    )


async def read_worker_facts(context: FeatureContext) -> Addition:
    reply = await list_workers(context, local=False)
    names = {hex_id(row.node): row.name for row in context.meta.view.topology().nodes}
    reports = tuple(
        Worker(
            node=names.get(worker.node, worker.node),
            name=worker.name,
            paused=worker.state == WorkerState.PAUSED.value,
            error=worker.last_error,
        )
        for worker in reply.workers
    )
    responded = {worker.node for worker in reports}
    return lambda facts: replace(
        facts, workers=reports, missing=_add_unresponsive_nodes(context, facts, Source.WORKERS, responded)
    )


async def control(context: FeatureContext) -> Addition:
    """Reads facts about buckets, jobs, a pending data layout and regions.

    They come from this node's replica of the control Raft group, so this works without a quorum.
    """
    view = context.meta.view
    domains, tier, topology = profiles.get_failure_domains(context), profiles.tier(context), view.topology()
    buckets: list[Bucket] = []
    for policy, names in group_buckets_by_policy(view).items():
        chosen = choose_profile(policy, domains, tier)
        describe = partial(
            Bucket, profile=chosen.profile.name, survives_devices=chosen.survives.devices, shortfall=chosen.shortfall
        )
        buckets += await run_in_steps(collect((describe(name=name) for name in names), 10 * BUCKETS_A_TURN))
    buckets.sort(key=attrgetter("name"))
    jobs = tuple(
        Job(
            id=job_name(row.job),
            kind=row.kind,
            paused=row.state is JobState.PAUSED,
            blocker=row.blocker,
            created_ms=stamp_ms(row.created),
            updated_ms=stamp_ms(row.updated),
        )
        for row in view.live_jobs()
    )
    staged = topology.staged_layout
    staged_ms = stamp_ms(staged.staged) if staged is not None and not AUTOMATIC_LAYOUT.effective_value(topology) else 0
    sizes = {row.epoch: len(row.layout) for row in topology.layouts if not row.retired}
    following = staged or topology.layout  # the next layout is about as large as the current one
    has_room = following is None or has_room_for_layout(len(sizes), sum(sizes.values()), len(following.layout))
    at_limit = () if has_room else tuple(sizes)
    federation = view.federation()
    regions = () if federation is None else tuple(region.name for region in federation.charter.members())
    return lambda facts: replace(
        facts, buckets=tuple(buckets), jobs=jobs, staged_layout_ms=staged_ms, layouts_at_limit=at_limit, regions=regions
    )


async def read_goal_facts(context: FeatureContext) -> Addition:
    missed: list[MissedGoal] = []
    async for page in iter_pages_with_goal(context.meta.view):
        missed += [
            MissedGoal(
                bucket=aim.bucket,
                goal=aim.policy.goal,
                only_at_risk=verdict.state is GoalState.AT_RISK,
                reason=verdict.reason,
            )
            for aim, verdict in await context.survival.assessor.check_goals(page)
            if verdict.state is not GoalState.KEPT
        ]
    return lambda facts: replace(facts, missed_goals=tuple(missed))


_absent_keys = WeakKeyDictionary[ControlView, PolicyIndex[list[str]]]()


async def read_policy_facts(context: FeatureContext) -> Addition:
    view = context.meta.view
    index = _absent_keys.setdefault(view, PolicyIndex(lambda policy: list_absent_keys(policy.keys)))
    absent = {(kind, name): keys for kind, name, keys in await index.read(view)}
    return lambda facts: replace(facts, absent_keys=absent)


def _add_unresponsive_nodes(
    context: FeatureContext, facts: Facts, source: Source, responded: set[str]
) -> Mapping[str, str]:
    silent = sorted(row.name for row in context.meta.view.topology().nodes if row.name not in responded)
    return {**facts.missing, source: f"no response from {join_first_few(silent)}"} if silent else facts.missing
