"""The Topology service, which shows the cluster's failure domains and which failures each bucket survives.

It also puts nodes into maintenance, and shows which dead nodes will be removed automatically. It converts gRPC
messages, and delegates the work to `dwd.cluster.survival`.
"""

from functools import partial
from itertools import islice

from dwd.api.admin.rpc.base import Context, Servicer
from dwd.api.admin.rpc.what_if import answer_what_if
from dwd.base.admission import Admission
from dwd.base.errors import InvalidArgument, NotFound
from dwd.base.ids import CONTROL_GROUP, stamp_ms
from dwd.blocks.placement.goals import list_buckets_with_goal
from dwd.cluster.survival.core.dead import AUTOPILOT, GRACE
from dwd.cluster.survival.core.loss_analysis import Cost, LossAnalysis
from dwd.cluster.survival.core.snapshot import SurvivalSnapshot
from dwd.cluster.survival.core.tree import LEVELS, build_domain_tree
from dwd.cluster.survival.rpc.verdicts import encode_verdict
from dwd.meta.core.absences import AbsenceKind, list_absences
from dwd.meta.core.control.lookup import nodes_in_zone, resolve_node
from dwd.meta.core.control.queries import GetBucket, GetTopology
from dwd.net.rpc.guard import peer_of
from dwd.pb.admin.v1 import topology_pb2 as pb
from dwd.pb.admin.v1 import topology_pb2_grpc

GOALS_MAX = 500
"""The most buckets in one page of ListGoals. A bucket's goal names the kind of failure that it must survive."""


class TopologyServicer(Servicer, topology_pb2_grpc.TopologyServicer):
    async def ShowTree(self, request: pb.ShowTreeRequest, context: Context) -> pb.ShowTreeReply:
        """Returns the tree of failure domains, down to the requested level."""
        if request.down_to not in {"", *LEVELS}:
            hint = f"use one of {', '.join(LEVELS)}"
            raise InvalidArgument("topology.no_such_level", f"unknown level {request.down_to[:40]!r}", hint=hint)
        assessor = self._context.survival.assessor
        return await assessor.survey.aside(partial(tree_reply, await assessor.picture(), request.down_to or LEVELS[-1]))

    async def WhatIf(self, request: pb.WhatIfRequest, context: Context) -> pb.WhatIfReply:
        return await answer_what_if(self._context, request)

    async def ListGoals(self, request: pb.ListGoalsRequest, context: Context) -> pb.ListGoalsReply:
        """Lists the kind of failure that each bucket must survive, and whether it currently would."""
        meta = self._context.meta
        if request.bucket:
            row = (await meta.read(GetBucket(name=request.bucket), deadline=self._context.deadline())).bucket
            if row is None:
                message = f"bucket {request.bucket[:64]!r} not found"
                raise NotFound("objects.no_such_bucket", message, hint="see `dwctl bucket list`")
            rows = [row]
        else:
            names = (name for name in list_buckets_with_goal(meta.view) if name > request.after)
            rows = list(islice(filter(None, map(meta.view.bucket, names)), GOALS_MAX + 1))
        goals = [
            pb.GoalInfo(
                bucket=aim.bucket,
                goal=aim.policy.goal,
                state=verdict.state,
                reason=verdict.reason,
                remedy=verdict.remedy,
            )
            for aim, verdict in await self._context.survival.assessor.check_goals(rows[:GOALS_MAX])
        ]
        return pb.ListGoalsReply(goals=goals, more=len(rows) > GOALS_MAX)

    async def ShowAutopilot(self, request: pb.ShowAutopilotRequest, context: Context) -> pb.ShowAutopilotReply:
        """Lists the nodes that are down, and what the automatic removal of each node is waiting for."""
        nodes = [
            pb.DeadNodeInfo(
                name=dead_node.row.name,
                down_since_unix_ms=stamp_ms(dead_node.row.liveness_since),
                due_unix_ms=dead_node.due_ms,
                waits_for=dead_node.waits_for,
            )
            for dead_node in await self._context.survival.autopilot.review_dead_nodes()
        ]
        topology = self._context.meta.view.topology()
        return pb.ShowAutopilotReply(
            enabled=AUTOPILOT.effective_value(topology), grace_seconds=GRACE.effective_value(topology), nodes=nodes
        )

    async def SetMaintenance(self, request: pb.SetMaintenanceRequest, context: Context) -> pb.SetMaintenanceReply:
        meta, survival, by = self._context.meta, self._context.survival, str(peer_of(context))
        topology = meta.view.topology()
        named = [resolve_node(topology, name) for name in request.nodes]
        rows = list(dict.fromkeys([*named, *(nodes_in_zone(topology, request.zone) if request.zone else ())]))
        if not rows:
            raise InvalidArgument("node.not_named", "no nodes were specified", hint="specify nodes, or pass --zone")
        names = [row.name for row in rows]
        if not request.seconds:
            await survival.maintenance.end(rows, by=by)
            return pb.SetMaintenanceReply(nodes=names)
        await survival.maintenance.begin(rows, request.seconds, by=by, reason=request.reason)
        topology = await meta.read(GetTopology(), deadline=self._context.deadline())
        first = list_absences(topology, AbsenceKind.MAINTENANCE).get(rows[0].node)
        return pb.SetMaintenanceReply(nodes=names, until_unix_ms=(first.until_ms or 0) if first else 0)

    async def TellTraffic(self, request: pb.TellTrafficRequest, context: Context) -> pb.TellTrafficReply:
        """Reports whether this node is closed to clients, and how many client requests it has in progress."""
        listener = self._context.survival.door
        return pb.TellTrafficReply(closed=listener.admission() is Admission.CLOSED, requests=listener.count_requests())


def tree_reply(picture: SurvivalSnapshot, down_to: str) -> pb.ShowTreeReply:
    shown = LEVELS[: LEVELS.index(down_to) + 1]
    domains = [
        pb.FailureDomain(
            level=branch.level,
            name=branch.name,
            depth=depth,
            health=branch.health,
            notes=branch.notes,
            used_bytes=branch.used_bytes,
            total_bytes=branch.total_bytes,
            if_lost=_describe_loss_cost(branch.cost),
            verdict=encode_verdict(branch.verdict),
        )
        for depth, branch in build_domain_tree(picture).walk()
        if branch.level in shown
    ]
    return pb.ShowTreeReply(
        domains=domains,
        now=_describe_loss_cost(LossAnalysis(picture).compute_current_margin()),
        doubts=picture.stock.list_caveats(),
    )


def _describe_loss_cost(cost: Cost) -> pb.LossCost:
    return pb.LossCost(
        fragments_spare=cost.fragments_spare,
        unreadable=cost.unreadable,
        votes_spare=cost.votes_spare,
        groups_stopped=len(cost.stopped),
        control_stopped=CONTROL_GROUP in cost.stopped,
    )
