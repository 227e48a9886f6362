"""The Shards service, which shows the load of the metadata shards, and the decisions to split or merge them.

The measurements and decisions come from `dwd.cluster.sharding`.
"""

from dataclasses import asdict

from dwd.api.admin.context import PEER_SECONDS
from dwd.api.admin.rpc.base import Context, Servicer
from dwd.api.admin.rpc.leaders import is_forwarded_call
from dwd.base.errors import Unavailable
from dwd.base.ids import CONTROL_GROUP, GroupId, hex_id, job_name
from dwd.cluster.sharding.busy import jobs_by_shard
from dwd.cluster.sharding.core.budget import daily_budget
from dwd.cluster.sharding.core.criteria import CRITERIA, Mode, format_node_range
from dwd.cluster.sharding.core.facts import ShardFacts
from dwd.cluster.sharding.core.forecast import ERROR_MAX, HORIZON, Forecaster
from dwd.cluster.sharding.core.keys import Spread, find_load_median, key_text
from dwd.cluster.sharding.core.rules import Rules, read_sharding_rules
from dwd.cluster.sharding.core.split_policy import describe_load_spread
from dwd.cluster.sharding.rpc.reports import encode_load, encode_report
from dwd.cluster.sharding.store import DECISIONS_KEPT
from dwd.meta.core.load_sketch import HOT_KEYS
from dwd.meta.core.membership import find_pinned_members
from dwd.net.rpc.calls import call
from dwd.pb.admin.v1 import shards_pb2 as pb
from dwd.pb.admin.v1 import shards_pb2_grpc

HOT_SHARDS_MAX = 16


class ShardsServicer(Servicer, shards_pb2_grpc.ShardsServicer):
    async def ListShards(self, request: pb.ListShardsRequest, context: Context) -> pb.ListShardsReply:
        return await self.list_shards()

    async def list_shards(self) -> pb.ListShardsReply:
        shards, rules = await self._context.shards.survey.fetch_shards(), self._read_rules()
        return pb.ListShardsReply(shards=self._describe_shards(shards, rules), mode=rules.mode)

    async def ShowShard(self, request: pb.ShowShardRequest, context: Context) -> pb.ShowShardReply:
        survey, rules = self._context.shards.survey, self._read_rules()
        shard = await survey.shard(request.shard)
        median = find_load_median(
            await survey.read_key_load(shard), shard.start, shard.end, trickle=rules.idle_threshold
        )
        return pb.ShowShardReply(
            shard=self._describe_shards((shard,), rules)[0],
            pressure=str(rules.compute_highest_pressure(shard)),
            spread=median.spread,
            spread_words=describe_load_spread(median),
            load_median_hex=median.key.hex() if median.spread is Spread.SHARED else "",
            pinned=find_pinned_members(self._context.meta.view.topology(), shard.group) is not None,
        )

    async def ListHotKeys(self, request: pb.ListHotKeysRequest, context: Context) -> pb.ListHotKeysReply:
        survey, limit = self._context.shards.survey, min(request.limit or HOT_KEYS, HOT_KEYS)
        shards = [await survey.shard(request.shard)] if request.shard else list(await survey.fetch_shards())
        shards.sort(key=lambda shard: -shard.load.operations)
        hot_keys, remarks = [], []
        bounds = [0.0, *(shard.load.operations for shard in shards[HOT_SHARDS_MAX:])]
        for shard in shards[:HOT_SHARDS_MAX]:
            keys = await survey.read_key_load(shard)
            bounds.append(keys.unlisted)
            for hot_key in keys.hot:
                share = (hot_key.operations - hot_key.error) / keys.operations
                figures = {"operations": hot_key.operations, "error": hot_key.error, "share": share}
                hot_keys.append(pb.HotKeyInfo(key=key_text(hot_key.key), shard=shard.group, **figures))
            median = find_load_median(keys, shard.start, shard.end, trickle=self._read_rules().idle_threshold)
            if median.spread in {Spread.SINGLE_KEY, Spread.MOVING}:
                remarks.append(f"shard {shard.group}: {describe_load_spread(median)}")
        hot_keys.sort(key=lambda hot_key: -hot_key.operations)
        unlisted = max([*bounds, *(hot_key.operations for hot_key in hot_keys[limit:])])
        return pb.ListHotKeysReply(keys=hot_keys[:limit], unlisted=unlisted, remarks=remarks)

    async def ForecastShards(self, request: pb.ForecastShardsRequest, context: Context) -> pb.ForecastShardsReply:
        admin, rules = self._context, self._read_rules()
        if request.shard:
            admin.meta.view.topology().shard_map.require(GroupId(request.shard))
        if not admin.meta.leads(CONTROL_GROUP):
            leader = admin.host.leader_node(CONTROL_GROUP)
            if not leader or is_forwarded_call(context):
                raise Unavailable(
                    "raft.no_leader", "the control group currently has no leader", hint="see `dwctl raft status 0`"
                )
            stub = shards_pb2_grpc.ShardsStub(admin.channels.to(leader))
            return await call(stub.ForecastShards, request, seconds=2 * PEER_SECONDS, mutation=False)
        return pb.ForecastShardsReply(
            shards=[
                _describe_forecast(group, watch.forecaster, rules, checks=bool(request.shard))
                for group, watch in admin.shards.balancer.load_histories.items()
                if request.shard in {0, group}
            ],
            mode=rules.mode,
            window_seconds=rules.window_seconds,
            limit=rules.operations_limit,
            error_max=ERROR_MAX,
        )

    async def ExplainShardMode(self, request: pb.ExplainShardModeRequest, context: Context) -> pb.ExplainShardModeReply:
        admin, rules = self._context, self._read_rules()
        (budget, _), shards = await admin.shards.store.read_budget(), await admin.shards.survey.fetch_shards()
        now_ms = admin.clock.unix_ms()
        return pb.ExplainShardModeReply(
            chosen=rules.chosen,
            mode=rules.mode,
            nodes=len(admin.meta.view.topology().nodes),
            paused=rules.paused,
            dry_run=rules.dry_run,
            criteria=criteria_table(),
            limits=rules.describe_limits(),
            window_seconds=rules.window_seconds,
            gap_seconds=rules.gap_seconds,
            gap_left_seconds=budget.gap_left_seconds(now_ms, rules.gap_seconds),
            budget_keys=daily_budget(sum(shard.objects for shard in shards), rules.budget_share),
            spent_keys=budget.count_moved_keys(now_ms),
        )

    async def ListShardDecisions(
        self, request: pb.ListShardDecisionsRequest, context: Context
    ) -> pb.ListShardDecisionsReply:
        rows = await self._context.shards.store.list_decisions(request.shard, request.limit or DECISIONS_KEPT)
        return pb.ListShardDecisionsReply(decisions=[pb.ShardDecision(**asdict(row)) for row in rows])

    async def TellShards(self, request: pb.TellShardsRequest, context: Context) -> pb.TellShardsReply:
        """Returns this node's reports on its shard replicas. Nodes call it on each other."""
        reports = await self._context.shards.gauges.tell(set(map(GroupId, request.groups)), keys=request.keys)
        return pb.TellShardsReply(reports=map(encode_report, reports))

    def _read_rules(self) -> Rules:
        return read_sharding_rules(self._context.meta.view.topology())

    def _describe_shards(self, shards: tuple[ShardFacts, ...], rules: Rules) -> list[pb.ShardInfo]:
        view = self._context.meta.view
        names, jobs = {row.node: row.name for row in view.topology().nodes}, jobs_by_shard(view)
        infos = []
        for shard in shards:
            job = jobs.get(shard.group)
            infos.append(
                pb.ShardInfo(
                    group=shard.group,
                    start=key_text(shard.start),
                    end=key_text(shard.end),
                    leader=names.get(shard.leader, ""),
                    voters=sorted(names.get(node) or hex_id(node) for node in shard.voters),
                    objects=shard.objects,
                    bytes=shard.bytes,
                    load=encode_load(shard.load),
                    pressure=rules.compute_highest_pressure(shard).share,
                    job=job_name(job.job) if job else "",
                    job_kind=job.kind if job else "",
                )
            )
        return infos


def criteria_table() -> list[pb.ShardModeCriteria]:
    """Returns the criteria of each sharding mode."""
    manual = pb.ShardModeCriteria(mode=Mode.MANUAL, nodes=format_node_range(Mode.MANUAL))
    rows = (
        pb.ShardModeCriteria(mode=mode, nodes=format_node_range(mode), **asdict(criteria))
        for mode, criteria in CRITERIA.items()
    )
    return [manual, *rows]


def _describe_forecast(group: GroupId, forecaster: Forecaster, rules: Rules, *, checks: bool) -> pb.ShardForecast:
    crossing, error = forecaster.predict_windows_to_limit(rules.operations_limit), forecaster.error
    return pb.ShardForecast(
        shard=group,
        operations=forecaster.load,
        ahead=[forecaster.forecast(windows) for windows in range(1, HORIZON + 1)],
        error=error,
        state="learning" if error is None else "predicting" if forecaster.is_accurate else "stopped",
        limit_in_seconds=None if crossing is None else crossing * rules.window_seconds,
        checks=[pb.ForecastCheck(**asdict(check)) for check in forecaster.checks if checks],
    )
