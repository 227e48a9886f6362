"""The judgment of a loss of regions says what each bucket does, and its commands make a stopped bucket serve."""

from collections import Counter
from dataclasses import replace
from random import Random  # noqa: TID251 - the seed fixes every draw

import pytest

from dwd.base.errors import InvalidArgument
from dwd.base.failovers import Failover, FailoverKind
from dwd.base.ids import RegionId
from dwd.base.regions import Federation, FederationConfig, Region, RegionState
from dwd.base.replication import Consistency, Replication, RpoGuard, Rule
from dwd.base.strong_buckets import PactState
from dwd.cluster.survival.core.verdict import Outcome
from dwd.regions.failover.core import loss_findings, transitions
from dwd.regions.failover.core.facts import RegionFacts, Weakness
from dwd.regions.failover.core.health_matrix import Matrix
from dwd.regions.failover.core.inventory import Direction
from dwd.regions.failover.core.region_loss import Bucket, judge_loss
from dwd.regions.failover.core.reports import Arrears, Observation, Outlook, RegionReport
from dwd.regions.failover.core.trial_results import Gap, TrialReport
from dwd.regions.strong.core import bucket_config

LOCAL, QUORUM = Replication(), Replication(consistency=Consistency.QUORUM)
STRONG = Replication(consistency=Consistency.STRONG)
GUARDED = Replication(rpo_seconds=10, rpo_guard=RpoGuard.REFUSE)
BEHIND = Arrears(operations=3, bytes=30, age_ms=2_000)


def federate(names):
    """Returns a federation of the named regions. Names that start with w are witnesses."""
    regions = tuple(
        Region(number=RegionId(number), name=name, witness=name.startswith("w"))
        for number, name in enumerate(names.split(), start=1)
    )
    return FederationConfig(identity="f", revision=1, regions=regions)


def make_bucket(config, settings):
    if settings.consistency is not Consistency.STRONG:
        return Bucket(name="b", settings=settings)
    pact = replace(bucket_config.build_config(config, "b", 1, settings), state=PactState.ACTIVE)
    return Bucket(name="b", settings=replace(settings, consistency=Consistency.LOCAL), pact=pact)


def report_facts(config, down=()):
    live = [region for region in config.members() if region.name not in down]
    reaches = tuple(region.name for region in live)
    return {region.name: RegionFacts(reaches=reaches) for region in live if not region.witness}


def judge(names, settings, *, lost="eu", down="", **changed):
    config = federate(names)
    facts = report_facts(config, down.split())
    facts |= {name: replace(facts[name], **fields) for name, fields in changed.items()}
    regions = [config.region_by_name(name) for name in lost.split()]
    return judge_loss(config, [make_bucket(config, settings)], facts, regions)


def list_findings(report):
    eu, us = federate("eu us").regions
    return list(loss_findings.find_loss_obstacles(Direction(eu, us), report))


@pytest.mark.parametrize(
    ("names", "settings", "outcome", "commands"),
    [
        ("eu us", LOCAL, "serves", []),
        ("eu us", QUORUM, "recoverable", ["geo bucket b --consistency local"]),
        ("eu us w", QUORUM, "recoverable", ["geo bucket b --consistency local"]),
        ("eu us ap", QUORUM, "serves", []),
        ("eu us", STRONG, "recoverable", ["region remove eu --force", "geo bucket b --consistency local"]),
        ("eu us w", STRONG, "serves", []),
        ("eu us ap", GUARDED, "recoverable", ["geo bucket b --rpo-guard off"]),
        ("eu us ap", replace(GUARDED, regions=("us", "ap")), "serves", []),
        ("eu us", Replication(regions=("eu",)), "lost", []),
        ("eu us", Replication(rules=(Rule(region="us", prefix="logs/"),)), "lost", []),
    ],
)
def test_settled_federation_claims_what_the_manual_promises(names, settings, outcome, commands):
    report = judge(names, settings)
    verdict = report.buckets[0].verdict
    assert (verdict.outcome, list(verdict.commands)) == (outcome, [f"dwctl {command}" for command in commands])
    assert any(finding.is_warning for finding in list_findings(report)) == (outcome != "serves")
    assert bool(loss_findings.describe_stopped_buckets(report)) == (outcome != "serves")


@pytest.mark.parametrize(
    ("settings", "changed", "outcome"),
    [
        (LOCAL, {"eu": {"backlogs": {"b": {"us": BEHIND, "ap": BEHIND}}}}, "lost"),
        (LOCAL, {"eu": {"backlogs": {"b": {"us": BEHIND}}}}, "serves"),
        (LOCAL, {"eu": {"backlogs": {"b": {"us": BEHIND}}}, "down": "ap"}, "lost"),
        (QUORUM, {"eu": {"backlogs": {"b": {"us": BEHIND, "ap": BEHIND}}}}, "unknown"),
        (STRONG, {"eu": {"backlogs": {"b": {"us": BEHIND, "ap": BEHIND}}}}, "serves"),
        (LOCAL, {"eu": {"are_backlogs_complete": False}}, "unknown"),
        (LOCAL, {"eu": {"accounts_digest": "newer"}}, "unknown"),
        (LOCAL, {"down": "eu"}, "unknown"),
        (LOCAL, {"down": "us ap"}, "unknown"),
        (LOCAL, {"us": {"outage": "cannot serve all data"}}, "unknown"),
        (STRONG, {"us": {"absent_voters": {"b": ("ap",)}}}, "unknown"),
        (Replication(regions=("eu", "ap")), {"down": "ap"}, "unknown"),
    ],
)
def test_backlogs_and_missing_facts_decide_the_outcome(settings, changed, outcome):
    assert judge("eu us ap", settings, **changed).buckets[0].verdict.outcome == outcome


@pytest.mark.parametrize(("is_estimate", "start"), [(False, "3 changes"), (True, "at most 3 changes")])
def test_estimated_backlog_is_shown_as_an_upper_bound(is_estimate, start):
    report = judge("eu us", LOCAL, eu={"backlogs": {"b": {"us": replace(BEHIND, is_estimate=is_estimate)}}})
    assert report.buckets[0].data.findings[0].text.startswith(start)


def test_bucket_that_only_the_lost_region_knows_is_listed():
    report = judge("eu us", LOCAL, eu={"backlogs": {"new": {"us": BEHIND}}})
    assert [(bucket.bucket, bucket.verdict.outcome) for bucket in report.buckets] == [
        ("b", "serves"),
        ("new", "unknown"),
    ]


def test_witness_that_is_down_is_no_part_of_the_majority():
    assert judge("eu us w", LOCAL).failover.commands == ("dwctl failover region eu --unplanned --to us",)
    report = judge("eu us w", LOCAL, down="w")
    assert not report.failover.commands
    assert [(finding.check, finding.is_warning) for finding in list_findings(report)] == [("majority", True)]


def test_what_if_needs_the_failover_only_if_a_bucket_does():
    local, strong = (loss_findings.summarize_loss(judge("eu us w", settings), ()) for settings in (LOCAL, STRONG))
    assert (local.outcome, local.commands) == ("serves", ())
    assert (strong.outcome, strong.commands) == (
        "recoverable",
        ("dwctl failover region eu --unplanned --to us # in us",),
    )
    assert loss_findings.summarize_loss(judge("eu us w", STRONG, lost="w"), ()).outcome == "serves"
    assert loss_findings.summarize_loss(judge("eu us w", LOCAL, lost="eu us"), ()).outcome == "lost"


def test_protection_that_depends_on_a_region_counts_only_for_its_loss():
    eu, us, ap = federate("eu us ap").regions
    weaknesses = [Weakness(check="backups", problem="backups go to eu", command="", without="eu")]
    counts = [len(list(loss_findings.find_weaknesses(Direction(lost, us), weaknesses))) for lost in (eu, ap)]
    assert counts == [1, 0]


class Survivor:
    """An oracle that runs dwctl commands on a config, and answers requests with the daemon's own quorum rules."""

    def __init__(self, config, bucket, name, live, policy):
        self.config, self.settings, self.pact = config, bucket.settings, bucket.pact
        self.name, self.live, self.policy = name, live, policy

    def run(self, command):
        match command.split()[1:]:
            case ["failover", "region", source, "--unplanned", "--to", target, *force]:
                self._agree(without=source if force else "")
                source, target = (self.config.region_by_name(name).number for name in (source, target))
                record = Failover(
                    name=command,
                    manner=FailoverKind.UNPLANNED,
                    source=source,
                    target=target,
                    by="",
                    reason="",
                    began_unix_ms=0,
                )
                self.config = transitions.fence(self.config, record, opening=bool(force))
            case ["region", "remove", name, "--force"]:
                self._agree(without=name)
                self.config = transitions.remove(self.config, self.config.region_by_name(name).number)
            case ["region", "undrain", name]:
                self._agree()
                self.config = set_state(self.config, name, RegionState.ACTIVE)
            case ["geo", "bucket", _, "--consistency", level]:
                if self.pact:
                    self._agree()
                    assert {voter.name for voter in bucket_config.voters(self.config, self.pact)} <= self.live
                self.settings, self.pact = replace(self.settings, consistency=Consistency(level)), None
            case ["geo", "bucket", _, "--rpo-guard", guard]:
                self.settings = replace(self.settings, rpo_guard=RpoGuard(guard))
            case ["settings", "set", "regions.when_cut_off", policy]:
                self.policy = policy
            case _:
                pytest.fail(f"unknown command: {command}")

    def _agree(self, without=""):
        voters = {region.name for region in self.config.members()} - {without}
        assert len(voters & self.live) > len(voters) // 2

    def takes_writes(self):
        own, members = self.config.region_by_name(self.name), self.config.members()
        peers = [region for region in members if region != own]
        reached = [region for region in peers if region.name in self.live]
        linked = [region for region in reached if RegionState.PAUSED not in {own.state, region.state}]
        if not own.takes_writes or (self.policy != "serve" and len(reached) + 1 <= len(members) // 2):
            return False
        if self.settings.rpo_guard is RpoGuard.REFUSE and set(filter(self.settings.is_stored_in, peers)) - set(linked):
            return False
        if self.pact:
            votes = sum(region.number in self.pact.voters for region in (own, *reached))
            copies = sum(region.number in self.pact.holders for region in (own, *linked))
            return votes >= self.pact.majority and copies >= bucket_config.copies(self.config, self.pact, own)
        replicas = list(filter(self.settings.is_full_replica, peers))
        needed = (len(replicas) + 1) // 2 if self.settings.consistency is Consistency.QUORUM else 0
        return len(set(replicas) & set(linked)) >= needed


def set_state(config, name, state):
    regions = (replace(region, state=state) if region.name == name else region for region in config.regions)
    return replace(config, regions=tuple(regions))


def check_seed(seed):
    rng = Random(seed)
    data_regions = ["eu", "us", "ap", "sa", "af"][: rng.randint(2, 5)]
    names = data_regions + ["w"] * rng.randint(0, 1)
    config = federate(" ".join(names))
    settings = replace(
        rng.choice((LOCAL, GUARDED)),
        consistency=rng.choice(list(Consistency)),
        regions=tuple(rng.sample(data_regions, rng.randint(2, len(data_regions)))),
    )
    bucket, is_settled = make_bucket(config, settings), rng.random() < 0.4
    gone = rng.sample(names, rng.choice((1, 1, 2)))
    down = [] if is_settled else [name for name in names if name not in gone and rng.random() < 0.2]
    for name in [] if is_settled else [name for name in data_regions if rng.random() < 0.2]:
        config = set_state(config, name, rng.choice((RegionState.PAUSED, RegionState.DRAINING, RegionState.FENCED)))
    policy = rng.choice(("serve", "refuse-writes")) if len(names) > 2 else "serve"
    facts = {name: replace(each, when_cut_off=policy) for name, each in report_facts(config, down).items()}
    report = judge_loss(config, [bucket], facts, [config.region_by_name(name) for name in gone])
    judged, verdict = report.buckets[0], loss_findings.summarize_loss(report, ())
    assert not (is_settled and verdict.outcome is Outcome.UNKNOWN)
    if not set(settings.regions) - set(gone):
        assert verdict.outcome is Outcome.LOST
    if verdict.outcome in {Outcome.SERVES, Outcome.RECOVERABLE}:
        survivor = Survivor(config, bucket, judged.served_by, set(names) - {*gone, *down}, policy)
        assert survivor.takes_writes() == (verdict.outcome is Outcome.SERVES)
        for command in verdict.commands:
            survivor.run(command.partition(" # ")[0])
        assert survivor.takes_writes()
    return verdict.outcome


@pytest.mark.slow
def test_commands_make_the_bucket_serve_in_random_federations():
    outcomes = Counter()
    for seed in range(3_000):
        try:
            outcomes[check_seed(seed)] += 1
        except Exception as error:
            error.add_note(f"seed {seed}")
            raise
    assert all(outcomes[outcome] > 100 for outcome in Outcome)


@pytest.mark.parametrize(
    ("backlog", "scan_age_ms", "unreported_ms", "noticed_ms", "hold"),
    [
        (Arrears(), 1_000, 2_000, 5_000, ""),
        (BEHIND, 1_000, 2_000, 5_000, ""),
        (Arrears(), 1_000, 20_000, 5_000, "may lack the last 43"),
        (Arrears(), 9_000, 2_000, 5_000, "may lack the last 33"),
        (Arrears(), 1_000, 2_000, 12_000, "may lack the last 32"),
        (BEHIND, 9_000, 2_000, 5_000, "may lack the last 33"),
        (replace(BEHIND, age_ms=7_000), 1_000, 2_000, 5_000, "may lack the last 31"),
        (Arrears(), 0, 0, 5_000, "the lag of us is unknown"),
        (Arrears(), 1_000, 0, 0, "the lag of us is unknown"),
        (None, 1_000, 0, 5_000, "the lag of us is unknown"),
    ],
)
def test_lag_limit_counts_all_time_in_which_writes_are_not_known_to_be_replicated(
    backlog, scan_age_ms, unreported_ms, noticed_ms, hold
):
    config, now, silent_ms = replace(federate("eu us w"), auto_failover_seconds=60), 1_000_000, 60_000
    eu, us, _ = config.regions
    last, reported_at = (Observation(region=us.number, arrears=backlog),), now - silent_ms - unreported_ms
    silence = Observation(region=eu.number, trouble="rpc.deadline", phi=99, silent_ms=silent_ms, noticed_ms=noticed_ms)
    reports = (
        RegionReport(region=eu.number, at_unix_ms=reported_at, observations=last, scan_age_ms=scan_age_ms),
        RegionReport(region=us.number, at_unix_ms=now, observations=(silence,)),
    )

    def explain(limit):
        federation = Federation(own=us, charter=replace(config, auto_failover_lag_seconds_max=limit))
        return Matrix(federation, Outlook(now_unix_ms=now, reports=reports)).find_lag_hold(eu)

    assert (hold in explain(30), bool(explain(30)), explain(0)) == (True, bool(hold), "")


def test_lag_limit_that_cannot_be_proven_is_refused():
    config = federate("eu us w")
    with pytest.raises(InvalidArgument, match="at least 30 s"):
        transitions.set_lag_limit(config, 29)
    assert [transitions.set_lag_limit(config, limit).auto_failover_lag_seconds_max for limit in (0, 30)] == [0, 30]


@pytest.mark.parametrize("settings", [QUORUM, STRONG])
def test_third_region_that_cannot_serve_its_data_is_not_counted_on(settings):
    config = federate("eu us ap")
    facts, lost = report_facts(config), [config.region_by_name("eu")]
    facts["ap"] = replace(facts["ap"], outage="has shards without a leader")
    report = judge_loss(config, [make_bucket(config, settings)], facts, lost, config.region_by_name("us"))
    assert report.buckets[0].service.outcome is Outcome.UNKNOWN


def test_each_of_many_buckets_is_judged_as_it_would_be_alone():
    config = federate("eu us")
    settings = [LOCAL, LOCAL, LOCAL, LOCAL, QUORUM, QUORUM, GUARDED, None, STRONG]
    buckets = [
        replace(make_bucket(config, each) if each else Bucket(name="", settings=None), name=f"b{number}")
        for number, each in enumerate(settings)
    ]
    facts = report_facts(config)
    gap = Gap(problem="could not read", command="", buckets=frozenset({"b2"}))
    facts["eu"] = replace(facts["eu"], backlogs={"b1": {"us": BEHIND}})
    facts["us"] = replace(facts["us"], trials=TrialReport(gaps=(gap,)))
    lost = config.regions[:1]
    together = judge_loss(config, buckets, facts, lost).buckets
    assert [bool(each.verdict.findings) for each in together[:4]] == [False, True, True, False]
    for bucket, verdict in zip(buckets, together, strict=True):
        assert verdict in judge_loss(config, [bucket], facts, lost).buckets


def test_outcome_is_unknown_if_trials_could_not_be_repeated():
    report = judge("eu us w", LOCAL)
    fresh = TrialReport(newest_ms=0, oldest_ms=0)
    old = replace(fresh, is_budget_spent=True, not_fresh=("to read from tier far 3 min ago",))
    outcomes = [loss_findings.summarize_loss(replace(report, trials=trials), ()).outcome for trials in (fresh, old)]
    assert outcomes == ["serves", "unknown"]
