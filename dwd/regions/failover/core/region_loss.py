"""Judges what the loss of regions does to each bucket, and whether the survivors can agree on a failover.

Readiness, failover plans, automatic failover and `dwctl what-if` all use `judge_loss`.

Invariants:
* A region that does not answer now is not counted as a voter or a copy.
* An answer that depends on a missing fact is UNKNOWN. So is one that depends on a failed or missing trial.
* A bucket's commands work when they are run in order, in its serving region, after the failover.

Hazard: the rules repeat those of `dwd.regions.replication.quorum`, `dwd.regions.replication.levels` and
`dwd.regions.strong`. `tests/claims/federation.py` compares them with real daemons.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import replace

from dwd.base.frozen import frozen
from dwd.base.regions import FederationConfig, Region, RegionState
from dwd.base.replication import Consistency, Replication, RpoGuard
from dwd.base.strong_buckets import COPIES, Pact, PactState
from dwd.base.units import counted, format_bytes, format_duration, join_first_few
from dwd.cluster.survival.core.verdict import Finding, Need, Outcome, Verdict
from dwd.regions.failover.core.facts import RegionFacts
from dwd.regions.failover.core.trial_results import TrialReport
from dwd.regions.settings import WHEN_CUT_OFF, WhenCutOff


@frozen
class Bucket:
    """A bucket's settings. `settings` is None if they are unknown, and `pact` is set for a strong bucket."""

    name: str
    settings: Replication | None
    pact: Pact | None = None


@frozen
class BucketVerdict:
    """What the loss does to one bucket."""

    bucket: str
    served_by: str = ""
    """The surviving region that serves the bucket, or an empty string if none can."""
    service: Verdict = Verdict()
    """Whether that region takes reads and writes after the failover."""
    data: Verdict = Verdict()
    """Whether the survivors can return every write that the lost regions have acknowledged."""
    awaits_failover: bool = False
    """Whether some requests fail until the failover is done."""
    is_affected: bool = True
    """Whether a lost region stores the bucket, votes on it, or still has changes of it."""

    @property
    def verdict(self) -> Verdict:
        """The findings on both service and data, given that the failover is done."""
        return Verdict(findings=(*self.service.findings, *self.data.findings), notes=self.service.notes)


@frozen
class LossReport:
    """What the loss does to the federation.

    `failover` is RECOVERABLE if its commands move the clients to `target`, and has no finding if none have to move.
    """

    lost: tuple[str, ...]
    target: str
    failover: Verdict
    buckets: tuple[BucketVerdict, ...]
    has_target_reported: bool
    down: tuple[str, ...] = ()
    """The regions that are not lost, but that `target` does not reach now."""
    trials: TrialReport | None = None
    """What `target` has tried, if it has reported that."""


def judge_loss(
    config: FederationConfig,
    buckets: Iterable[Bucket],
    facts: Mapping[str, RegionFacts],
    lost: Collection[Region],
    target: Region | None = None,
) -> LossReport:
    """Judges the federation without the `lost` regions. By default, their clients go to the best surviving region.

    `facts` has an entry for each data region that has just reported. It should include the lost ones if they still run.
    """
    loss = _Loss(config=config, facts=facts, lost=tuple(lost))
    target = target or loss.choose_target()
    has_reported = target is not None and target.name in facts
    return LossReport(
        lost=tuple(region.name for region in lost),
        target=target.name if target else "",
        failover=_judge_failover(loss, target),
        buckets=tuple(judge_buckets(config, buckets, facts, lost, target)),
        has_target_reported=has_reported,
        down=tuple(region.name for region in loss.list_down(target)) if target and has_reported else (),
        trials=facts[target.name].trials if target and has_reported else None,
    )


def judge_buckets(
    config: FederationConfig,
    buckets: Iterable[Bucket],
    facts: Mapping[str, RegionFacts],
    lost: Collection[Region],
    target: Region | None = None,
) -> Iterator[BucketVerdict]:
    """Yields `LossReport.buckets` one by one, so that a caller with many buckets can pause between them."""
    loss = _Loss(config=config, facts=facts, lost=tuple(lost))
    target = target or loss.choose_target()
    known = {bucket.name: bucket for bucket in buckets}
    for region in lost:
        for name in facts[region.name].backlogs if region.name in facts else ():
            known.setdefault(name, Bucket(name=name, settings=None))
    gaps = (gap for each in facts.values() if each.trials for gap in each.trials.gaps)
    named = set[str]().union(*(each.backlogs for each in facts.values()), *(gap.buckets or () for gap in gaps))
    harmless: dict[Replication | None, BucketVerdict] = {}  # for buckets that the facts do not name
    for name in sorted(known):
        bucket = known[name]
        is_ordinary = bucket.pact is None and name not in named
        if is_ordinary and (same := harmless.get(bucket.settings)):
            yield replace(same, bucket=name)
            continue
        verdict = _judge_bucket(loss, bucket, target)
        if is_ordinary and verdict.verdict == Verdict():
            harmless[bucket.settings] = verdict
        yield verdict


@frozen
class _Loss:
    config: FederationConfig
    facts: Mapping[str, RegionFacts]
    lost: tuple[Region, ...]

    def list_survivors(self) -> list[Region]:
        return [region for region in self.config.members() if region not in self.lost]

    def list_live(self, seen_from: Region) -> list[Region]:
        """Returns the survivors that a region reaches now, including itself. The region must have reported."""
        names = {seen_from.name, *self.facts[seen_from.name].reaches}
        return [region for region in self.list_survivors() if region.name in names]

    def list_doubtful(self, server: Region) -> list[Region]:
        """Returns the other data regions that the server reaches, but that are not known to serve their data."""
        others = (region for region in self.list_live(server) if region != server and not region.witness)
        return [region for region in others if region.name not in self.facts or self.facts[region.name].is_failing]

    def list_down(self, seen_from: Region) -> list[Region]:
        live = self.list_live(seen_from)
        return [region for region in self.list_survivors() if region not in live]

    def can_change_config(self, voters: Collection[Region]) -> bool:
        """Returns whether the voters suffice for a failover or a removal. With `--force`, half of the members do."""
        return bool(voters) and 2 * len(voters) >= len(self.config.members())

    def choose_target(self) -> Region | None:
        preferred = self.config.rank_failover_targets(self.lost[0])
        candidates = [region for region in (*preferred, *self.list_survivors()) if region not in self.lost]
        data_regions = (region for region in candidates if not region.witness)
        return min(data_regions, key=lambda region: region.name not in self.facts, default=None)


def _judge_failover(loss: _Loss, target: Region | None) -> Verdict:
    sources = [region for region in loss.lost if not region.witness and region.state is not RegionState.FENCED]
    if target is None:
        return _conclude(Outcome.LOST, "no region that stores objects remains")
    if target.name not in loss.facts:
        return _conclude(Outcome.UNKNOWN, f"{target.name} has not reported which regions it reaches")
    if not sources:
        return Verdict()
    live, members = loss.list_live(target), len(loss.config.members())
    if not loss.can_change_config(live):
        text = f"no failover is possible without {_join(loss.lost)}: a minority of the regions remains ({_join(live)})"
        if down := loss.list_down(target):
            text += f", and {target.name} does not reach {_join(down)}"
        return _conclude(Outcome.UNKNOWN if loss.can_change_config(loss.list_survivors()) else Outcome.LOST, text)
    text = f"clients of {_join(sources)} move to {target.name}"
    if has_no_majority := 2 * len(live) == members:
        text += "; only half of the regions remain, so the failover must be forced"
    is_closed = target.seeding or target.state is not RegionState.ACTIVE
    force = " --force" if has_no_majority or is_closed else ""
    commands = (f"dwctl failover region {source.name} --unplanned --to {target.name}{force}" for source in sources)
    return _conclude(Outcome.RECOVERABLE, text, *commands)


def _judge_bucket(loss: _Loss, bucket: Bucket, target: Region | None) -> BucketVerdict:
    settings, pact = bucket.settings, bucket.pact
    if settings is None:
        unknown = _conclude(Outcome.UNKNOWN, "this region does not have its settings, or cannot read them")
        return BucketVerdict(bucket=bucket.name, service=unknown)
    sources = [region for region in loss.lost if _may_have_writes(loss, bucket.name, settings, region)]
    is_affected = bool(sources) or any(pact and region.number in pact.voters for region in loss.lost)
    copies = [
        region
        for region in loss.list_survivors()
        if settings.is_full_replica(region) and (pact is None or region.number in pact.holders)
    ]
    if not copies:
        text = "no surviving region stores it"
        if partial := [region for region in loss.list_survivors() if settings.is_stored_in(region)]:
            text = f"replication rules leave only a part of it in {_join(partial)}"
            text = text if pact is None else f"it is strong, and {_join(partial)} neither votes on it nor serves it"
        return BucketVerdict(bucket=bucket.name, service=_conclude(Outcome.LOST, text), is_affected=is_affected)
    server = min(copies, key=lambda region: (region != target, region.name not in loss.facts, not region.takes_writes))
    if (facts := loss.facts.get(server.name)) is None:
        text = f"it depends on {server.name}, which has not reported"
        return BucketVerdict(
            bucket=bucket.name, served_by=server.name, service=_conclude(Outcome.UNKNOWN, text), is_affected=is_affected
        )
    findings = (
        *_check_region(loss, server, is_target=server == target),
        *(_check_strong(loss, pact, server) if pact else _check_quorum(loss, bucket.name, settings, server)),
        *_check_rpo_guard(loss, bucket.name, settings, server),
        *_check_trials(facts.trials, bucket.name, server),
    )
    live_copies = [
        region for region in copies if region in loss.list_live(server) and region not in loss.list_doubtful(server)
    ]
    outage = [_find(Outcome.UNKNOWN, f"it depends on {server.name}, which {facts.outage}")] if facts.outage else []
    return BucketVerdict(
        bucket=bucket.name,
        served_by=server.name,
        service=Verdict(findings=findings, notes=tuple(_list_notes(loss, bucket.name, settings))),
        data=Verdict(findings=(*outage, *_check_data(loss, bucket, sources, live_copies))),
        awaits_failover=not server.takes_writes or (pact is not None and _lacks_second_copy(loss, pact, server)),
        is_affected=is_affected,
    )


def _may_have_writes(loss: _Loss, bucket: str, settings: Replication, region: Region) -> bool:
    """Returns whether the region stores the bucket, or has left it and may not have sent everything yet."""
    facts = loss.facts.get(region.name)
    if settings.is_stored_in(region) or (facts is not None and bucket in facts.backlogs):
        return True
    return region.name in settings.sources and (facts is None or not facts.are_backlogs_complete)


def _check_region(loss: _Loss, server: Region, *, is_target: bool) -> Iterator[Finding]:
    """Yields what stops the serving region as a whole."""
    live, policy = loss.list_live(server), loss.facts[server.name].when_cut_off
    if policy != WhenCutOff.SERVE and 2 * len(live) <= len(loss.config.members()):
        effect = "rejects writes" if policy == WhenCutOff.REFUSE_WRITES else "fails the load balancer's health check"
        text = f"{server.name} reaches no majority of regions, and so {effect}"
        yield _find(Outcome.RECOVERABLE, text, f"dwctl settings set {WHEN_CUT_OFF.name} {WhenCutOff.SERVE}")
    is_failed_over = any(not region.witness and region.state is not RegionState.FENCED for region in loss.lost)
    if not server.takes_writes and not (is_target and is_failed_over and loss.can_change_config(live)):
        text = f"{server.name} is {server.state.name.lower()}, and rejects writes"
        if server.state is RegionState.DRAINING and 2 * len(live) > len(loss.config.members()):
            yield _find(Outcome.RECOVERABLE, text, f"dwctl region undrain {server.name}")
        else:
            yield _find(Outcome.UNKNOWN, text)


def _check_trials(trials: TrialReport | None, bucket: str, server: Region) -> Iterator[Finding]:
    """Yields what the serving region has failed to do for the bucket, or has not tried."""
    for problem in trials.list_problems(bucket) if trials else ():
        yield Finding(outcome=Outcome.UNKNOWN, need=Need.FRAGMENTS, text=f"{server.name} {problem}")


def _check_quorum(loss: _Loss, bucket: str, settings: Replication, server: Region) -> Iterator[Finding]:
    if settings.consistency is not Consistency.QUORUM:
        return
    replicas = [region for region in loss.config.members() if settings.is_full_replica(region)]
    usable = [region for region in loss.list_live(server) if region in replicas and _exchanges(server, region)]
    if 2 * len(usable) <= len(replicas):
        text = f"its quorum is {len(replicas) // 2 + 1} regions, but only {_join(usable)} can answer"
        yield _find(Outcome.RECOVERABLE, text, f"dwctl geo bucket {bucket} --consistency local")
    elif 2 * len(certain := [r for r in usable if r not in loss.list_doubtful(server)]) <= len(replicas):
        doubtful = _join(region for region in usable if region not in certain)
        yield _find(Outcome.UNKNOWN, f"its quorum needs {doubtful}, which is not known to serve all its data")


def _check_strong(loss: _Loss, pact: Pact, server: Region) -> Iterator[Finding]:
    live, absent = loss.list_live(server), loss.facts[server.name].absent_voters.get(pact.bucket, ())
    survivors = [region for region in loss.list_survivors() if region.number in pact.voters]
    voting = [region for region in survivors if region in live and region.name not in absent]
    waited_for = _join(region for region in survivors if region not in voting)
    if pact.state is not PactState.ACTIVE:
        yield _find(Outcome.UNKNOWN, "strong consistency is being turned on or off, which needs all its regions")
    elif len(voting) >= pact.majority and server in voting:
        yield from _check_second_copy(loss, pact, server)
    elif waited_for:
        yield _find(Outcome.UNKNOWN, f"it is strong, and reads and writes stop until {waited_for} can vote again")
    elif loss.can_change_config(live):
        text = f"it is strong and needs {pact.majority} votes, but only {_join(voting)} can vote"
        removals = (
            f"dwctl region remove {region.name} --force" for region in loss.lost if region.number in pact.voters
        )
        yield _find(Outcome.RECOVERABLE, text, *removals, f"dwctl geo bucket {pact.bucket} --consistency local")
    else:
        text = (
            "it is strong and stops, and too few regions answer to change that; "
            "its objects can be read with the header `x-dwd-consistency: local`"
        )
        yield _find(Outcome.UNKNOWN if loss.can_change_config(loss.list_survivors()) else Outcome.LOST, text)


def _check_second_copy(loss: _Loss, pact: Pact, server: Region) -> Iterator[Finding]:
    """Yields a finding if writes wait for a second copy that no region can take, even after the failover."""
    live = loss.list_live(server)
    others = [region for region in _list_open_holders(loss, pact) if region != server and region not in loss.lost]
    if not _lacks_second_copy(loss, pact, server):
        return
    if others or not loss.can_change_config(live):
        unusable = _join(others or loss.lost)
        yield _find(Outcome.UNKNOWN, f"it is strong, and writes stop until {unusable} can store a second copy")


def _lacks_second_copy(loss: _Loss, pact: Pact, server: Region) -> bool:
    """Returns whether a strong bucket's writes need a copy in another region, and none can take it."""
    others = [region for region in _list_open_holders(loss, pact) if region != server]
    usable = (region for region in loss.list_live(server) if region != server and region.number in pact.holders)
    doubtful = loss.list_doubtful(server)
    return bool(others) and not any(_exchanges(server, region) and region not in doubtful for region in usable)


def _list_open_holders(loss: _Loss, pact: Pact) -> list[Region]:
    members = loss.config.members()
    return [region for region in members if region.number in pact.holders and region.state is not RegionState.FENCED]


def _check_rpo_guard(loss: _Loss, bucket: str, settings: Replication, server: Region) -> Iterator[Finding]:
    if settings.rpo_guard is not RpoGuard.REFUSE or not settings.rpo_seconds:
        return
    usable = [region for region in loss.list_live(server) if _exchanges(server, region)]
    if behind := [region for region in loss.config.members() if settings.is_stored_in(region) and region not in usable]:
        text = (
            f"its RPO guard refuses writes after {format_duration(settings.rpo_seconds)}, "
            f"because they do not reach {_join(behind)}"
        )
        yield _find(Outcome.RECOVERABLE, text, f"dwctl geo bucket {bucket} --rpo-guard off")


def _list_notes(loss: _Loss, bucket: str, settings: Replication) -> Iterator[str]:
    if settings.rpo_guard is RpoGuard.SLOW and any(map(settings.is_stored_in, loss.lost)):
        yield f"its RPO guard delays each write by a second, until you run `dwctl geo bucket {bucket} --rpo-guard off`"


def _check_data(loss: _Loss, bucket: Bucket, sources: list[Region], copies: list[Region]) -> Iterator[Finding]:
    """Yields a finding for each lost region that may have writes which none of the live `copies` has.

    One copy is enough, because regions relay each other's changes.
    """
    is_on_two_copies = bucket.pact is not None and _keeps_a_copy_of_each_write(loss, bucket.pact, copies)
    is_synchronous = bucket.pact or (bucket.settings and bucket.settings.consistency is Consistency.QUORUM)
    digests = {loss.facts[region.name].accounts_digest for region in copies if region.name in loss.facts}
    for source in sources:
        facts = loss.facts.get(source.name)
        backlogs = [facts.backlogs.get(bucket.name, {}).get(region.name) for region in copies] if facts else []
        if facts and all(backlogs) and not is_on_two_copies:
            least = min(filter(None, backlogs), key=lambda backlog: backlog.operations)
            text = least.qualify(
                f"{counted(least.operations, 'change')} ({format_bytes(least.bytes)}) of the last "
                f"{format_duration(least.age_ms / 1000)} have not been replicated from {source.name}"
            )
            if is_synchronous:
                yield _find(Outcome.UNKNOWN, f"{text}, and may include acknowledged writes")
            else:
                yield _find(Outcome.LOST, text)
        elif not is_on_two_copies and (facts is None or not facts.are_backlogs_complete):
            yield _find(Outcome.UNKNOWN, f"{source.name} has not reported which of its changes are replicated")
        elif facts and facts.accounts_digest not in digests:
            text = f"users, access keys or bucket settings differ between {source.name} and {_join(copies)}"
            yield _find(Outcome.UNKNOWN, text)


def _keeps_a_copy_of_each_write(loss: _Loss, pact: Pact, copies: list[Region]) -> bool:
    """Returns whether one of the two regions that stored each write of a strong bucket is among the `copies`."""
    current = [region for region in _list_open_holders(loss, pact) if region in copies]
    return pact.state is PactState.ACTIVE and len(pact.holders) - len(current) < COPIES


def _exchanges(server: Region, region: Region) -> bool:
    """Returns whether the region is the server itself, or replication between the two is not paused."""
    return region == server or RegionState.PAUSED not in {server.state, region.state}


def _join(regions: Iterable[Region]) -> str:
    return join_first_few(region.name for region in regions)


def _find(outcome: Outcome, text: str, *commands: str) -> Finding:
    return Finding(outcome=outcome, need=Need.REGIONS, text=text, commands=commands)


def _conclude(outcome: Outcome, text: str, *commands: str) -> Verdict:
    return Verdict(findings=(_find(outcome, text, *commands),))
