"""Parses the arguments of failover jobs and other region jobs, and runs the checks that their plans share."""

import json
from collections.abc import Iterable, Mapping
from dataclasses import asdict

from dwd.base.errors import InvalidArgument, SafetyRefused, Unavailable
from dwd.base.failovers import Failover, FailoverKind, LossBasis, Partition, Risk
from dwd.base.frozen import frozen
from dwd.base.ids import RegionId, job_name
from dwd.base.regions import FederationConfig, Region, RegionState
from dwd.base.units import counted, format_bytes, format_duration, join_first_few
from dwd.meta.core.control.queries import GetJob
from dwd.meta.jobs.kinds import RunningJob
from dwd.regions.failover.context import FailoverContext
from dwd.regions.failover.core.health_matrix import Matrix
from dwd.regions.failover.messages import RegionStanding

REGION, TO, REASON = "region", "to", "reason"
REASON_CHARACTERS_MAX = 200
STAYS_BEHIND = "configuration that is not replicated stays behind; `dwctl failover readiness` compares it"


@frozen
class FailoverSpec:
    """The parameters of a failover, as stored in its job plan."""

    source: RegionId
    target: RegionId
    without: int = 0
    """The number of a region to exclude from the vote on the config change, or 0 for none."""
    forced: bool = False

    def encode(self) -> bytes:
        """Encodes the spec for `JobPlan.details`."""
        return json.dumps(asdict(self), sort_keys=True).encode()

    def build_record(
        self, manner: FailoverKind, *, name: str = "", by: str = "", reason: str = "", now: int = 0
    ) -> Failover:
        """Builds the record of this failover for the federation config.

        While a job is being planned, `name` is left empty. That record only tests whether the failover would be
        allowed.
        """
        return Failover(
            name=name, manner=manner, source=self.source, target=self.target, by=by, reason=reason, began_unix_ms=now
        )


def spec_of(job: RunningJob) -> FailoverSpec:
    """Returns the spec in the job's confirmed plan."""
    return FailoverSpec(**json.loads(job.plan.details))


async def new_record(parts: FailoverContext, job: RunningJob, manner: FailoverKind) -> Failover:
    """Builds the job's failover record, with the current time as its start."""
    own = (await parts.paxos.read_federation(deadline=parts.soon())).own
    row = (await parts.meta.read(GetJob(job=job.id), deadline=parts.soon())).job
    name, by = f"{own.name}/{job_name(job.id)}", "" if row is None else row.asked_by
    return spec_of(job).build_record(
        manner, name=name, by=by, reason=job.arguments.get(REASON, ""), now=parts.clock.unix_ms()
    )


def parse_region_argument(charter: FederationConfig, arguments: Mapping[str, str], *optional: str) -> Region:
    """Validates the job's arguments and returns the region they name. Raises InvalidArgument or NotFound."""
    if REGION not in arguments or set(arguments) - {REGION, *optional}:
        raise InvalidArgument("job.arguments", f"the job takes these arguments: {', '.join((REGION, *optional))}")
    reason = arguments.get(REASON, "")
    if len(reason) > REASON_CHARACTERS_MAX or not reason.isprintable():
        raise InvalidArgument(
            "job.arguments", f"the reason must be one line of at most {REASON_CHARACTERS_MAX} characters"
        )
    return charter.region_by_name(arguments[REGION])


def choose_target(matrix: Matrix, source: Region, arguments: Mapping[str, str]) -> Region:
    """Returns the requested target, or else the best one. Raises InvalidArgument, NotFound or SafetyRefused."""
    target = (
        matrix.federation.charter.region_by_name(arguments[TO])
        if TO in arguments
        else matrix.choose_failover_target(source)
    )
    if target == source:
        raise InvalidArgument("job.arguments", f"region {source.name} cannot fail over to itself")
    if target is None:
        message = f"no active, reachable region can take over the clients of {source.name}"
        hint = "see `dwctl region health`; to open a closed region, use `failover region --unplanned --to NAME --force`"
        raise SafetyRefused("failover.no_target", message, hint=hint)
    return target


def warn_of_unserved_buckets(
    charter: FederationConfig, source: Region, target: Region, unheld: Iterable[str] = ()
) -> tuple[str, ...]:
    """Returns a warning about the source's buckets that the target cannot serve.

    These are the buckets in `unheld`, which the target does not store, and the strongly consistent buckets in which the
    target has no vote.
    """
    names = sorted({*unheld, *charter.list_strong_buckets_only_in(source, but_not=target)})
    return (f"{target.name} cannot serve these buckets of {source.name}: {join_first_few(names)}",) if names else ()


def successors_of(charter: FederationConfig, region: Region) -> list[Region]:
    """Returns the regions that must receive all of `region`'s data before it leaves."""
    return [peer for peer in charter.rank_failover_targets(region) if peer.state is RegionState.ACTIVE]


def describe_loss(risk: Risk) -> str:
    """Returns the figures of a loss that its source has counted."""
    amount, rpo = format_changes(risk.operations, risk.bytes), format_duration(risk.rpo_ms / 1000)
    if risk.basis is LossBasis.ESTIMATE:
        return f"an estimated {amount}; RPO about {rpo} (the count may be incomplete)"
    bound = "at most " if risk.basis is LossBasis.UPPER_BOUND else ""
    return f"{bound}{amount}; RPO {bound}{rpo}"


def describe_unreplicated(found: RegionStanding) -> str:
    """Describes the data that has not been replicated yet."""
    backlog = found.arrears
    if not backlog.operations:
        return "some users, keys or buckets" if found.accounts_differ else "nothing"
    rejected = f", {backlog.parked} rejected as dead letters" if backlog.parked else ""
    return f"{backlog.qualify(format_changes(backlog.operations, backlog.bytes))}{rejected}"


def format_changes(count: int, size: int) -> str:
    """Formats a number of changes and their size."""
    return f"{counted(count, 'change')} ({format_bytes(size)})"


def build_catch_up_hint(region: Region) -> str:
    """Returns the hint for a region that restarted on rolled-back disks."""
    return f"wait for the event `region.caught_up` (`dwctl events` in {region.name})"


def require_force(code: str, danger: str, advice: str, *, force: bool) -> str:
    """Raises SafetyRefused unless `force` is true. With `force`, returns `danger` for use as a warning in the plan."""
    if not force:
        raise SafetyRefused(code, danger, hint=f"{advice}, or pass --force to accept the risk")
    return danger


async def check_majority(parts: FailoverContext, lost: Region, *, force: bool) -> tuple[str, ...]:
    """Checks that a majority of regions can accept a change of the federation config, and returns any warnings.

    If a majority is possible only by excluding `lost` from the vote, returns a warning with `force`, and raises
    SafetyRefused without it. Raises Unavailable if excluding `lost` would not help.
    """
    matrix = await parts.read_health_matrix()
    if matrix.classify_partition() is not Partition.SPLIT or lost.name not in matrix.list_unreachable():
        try:
            await parts.change_config(lambda config: config)
        except Unavailable as error:
            if error.code != "federation.no_quorum" or len(matrix.names) % 2:  # one voter less would not help then
                raise
        else:
            return ()
    danger = (
        f"there is no majority without {lost.name}; if it is still running and the same is forced there, the "
        "federation splits in two"
    )
    return (require_force("failover.no_majority", danger, f"wait for {lost.name}", force=force),)
