"""Turns the judgment of a loss and the survivor's weaknesses into findings, verdicts and lines of text."""

from collections.abc import Iterable, Iterator
from dataclasses import replace

from dwd.cluster.survival.core import verdict
from dwd.cluster.survival.core.verdict import Need, Outcome, Verdict, rank_outcome
from dwd.regions.failover.core.facts import Weakness
from dwd.regions.failover.core.inventory import Direction, Finding
from dwd.regions.failover.core.region_loss import BucketVerdict, LossReport
from dwd.regions.failover.core.trial_results import TrialReport, describe_age, describe_not_fresh
from dwd.regions.failover.trials.settings import TRIAL_BUDGET

BUCKETS, MAJORITY, TRIALS, FRESHNESS = "buckets", "majority", "trials", "freshness"
BUCKETS_NAMED_MAX = 10
VERDICT_BUCKETS_MAX = 1_000


def find_loss_obstacles(direction: Direction, report: LossReport) -> Iterator[Finding]:
    """Yields a finding for a missing majority, and for each bucket that the target would not serve."""
    source, target = direction.source.name, direction.target.name
    if report.failover.outcome in {Outcome.UNKNOWN, Outcome.LOST} or (report.down and report.failover.findings):
        is_blocked = report.failover.outcome is not Outcome.RECOVERABLE
        problem = report.failover.reason if is_blocked else f"{target} does not reach {', '.join(report.down)}"
        yield direction.report(MAJORITY, problem, "dwctl region health", warn=is_blocked)
    for bucket in (bucket for bucket in report.buckets if bucket.is_affected):
        # `find_trial_gaps` reports each of the target's gaps once, for all its buckets
        if any(each.need is Need.REGIONS or bucket.served_by != target for each in bucket.service.findings):
            problem = f"without {source}, {_describe_bucket(bucket)}"
            yield direction.report(BUCKETS, problem, _choose_command(direction, bucket), run_in=bucket.served_by)
        elif bucket.served_by != target:
            problem = (
                f"{target} does not store all objects of {bucket.bucket}, so its clients must use {bucket.served_by}"
            )
            yield direction.report(BUCKETS, problem, f"dwctl geo bucket {bucket.bucket} --regions REGIONS", warn=False)


def find_weaknesses(direction: Direction, weaknesses: Iterable[Weakness]) -> Iterator[Finding]:
    """Yields a finding for each part of the target's own protection that would not work without the source."""
    for weakness in weaknesses:
        if weakness.without in {"", direction.source.name}:
            problem = f"in {direction.target.name}, {weakness.problem}"
            yield direction.report(weakness.check, problem, weakness.command, warn=weakness.is_warning)


def find_trial_gaps(direction: Direction, trials: TrialReport | None) -> Iterator[Finding]:
    """Yields a finding for each read or write that the target has failed at, or has not tried."""
    target = direction.target.name
    if trials is None:
        yield direction.report(TRIALS, describe_age(target, None), "dwctl failover readiness", warn=False)
        return
    for gap in trials.gaps:
        yield direction.report(TRIALS, f"{target} {gap.problem}", gap.command)
    more = f"dwctl settings set {TRIAL_BUDGET.name} REQUESTS"
    if trials.not_fresh:
        command = more if trials.is_budget_spent else "dwctl failover readiness"
        yield direction.report(FRESHNESS, f"in {target}, {describe_not_fresh(trials)}", command, warn=False)
    elif trials.is_budget_spent:
        problem = f"{target} has used this hour's requests to tiers and Vault, so some trials were not repeated"
        yield direction.report(TRIALS, problem, more, warn=False)


def summarize_loss(report: LossReport, findings: Iterable[Finding]) -> Verdict:
    """Returns one verdict for all buckets. `findings` are what the target lacks; its warnings become notes.

    Every data region accepts writes, so the failover is a finding only if a bucket needs it.
    """
    troubled = [bucket for bucket in report.buckets if bucket.verdict.findings or bucket.awaits_failover]
    troubled.sort(key=lambda bucket: -rank_outcome(bucket.verdict.outcome))
    is_needed = any(bucket.awaits_failover or bucket.service.commands for bucket in troubled)
    failover = [_locate(finding, "", report.target) for finding in report.failover.findings]
    results, notes = list[verdict.Finding](), list[str]()
    if not report.has_target_reported or (is_needed and report.failover.commands):
        results += failover
    else:
        notes += ("; ".join((finding.text, *finding.commands)) for finding in failover)
    for bucket in troubled[:VERDICT_BUCKETS_MAX]:
        waiting = verdict.Finding(outcome=Outcome.RECOVERABLE, need=Need.REGIONS, text="writes wait for the failover")
        results += (
            _locate(finding, bucket.bucket, bucket.served_by) for finding in bucket.verdict.findings or [waiting]
        )
    if omitted := len(troubled[VERDICT_BUCKETS_MAX:]):
        notes.append(f"{omitted:,} more buckets are affected, and none of them is worse than the last one listed")
    notes += list(_list_bucket_notes(report))[:VERDICT_BUCKETS_MAX]
    if report.has_target_reported:
        age = describe_age(report.target, report.trials)
        if report.trials and report.trials.not_fresh:
            results.append(verdict.Finding(outcome=Outcome.UNKNOWN, need=Need.FRAGMENTS, text=age))
        else:
            notes.append(age)
    for warning in (finding for finding in findings if finding.is_warning):
        if warning.check == "named_keys":
            results.append(verdict.Finding(outcome=Outcome.UNKNOWN, need=Need.KEYS, text=warning.problem))
        else:
            notes.append(warning.problem)
    return Verdict(findings=tuple(results), notes=tuple(notes))


def describe_stopped_buckets(report: LossReport) -> list[str]:
    """Returns a line for each bucket that does not serve after the failover, with the commands that make it serve."""
    stopped = [bucket for bucket in report.buckets if bucket.service.findings]
    lines = []
    for bucket in stopped[:BUCKETS_NAMED_MAX]:
        commands = " && ".join(bucket.service.commands)
        lines.append(_describe_bucket(bucket) + (f" (in {bucket.served_by}, run `{commands}`)" if commands else ""))
    if omitted := len(stopped) - len(lines):
        lines.append(f"`dwctl failover readiness {report.lost[0]} --to {report.target}` lists {omitted:,} more buckets")
    return lines


def _list_bucket_notes(report: LossReport) -> Iterator[str]:
    for bucket in report.buckets:
        yield from (f"bucket {bucket.bucket}: {note}" for note in bucket.service.notes)
        if bucket.is_affected and bucket.served_by not in {"", report.target}:
            yield f"bucket {bucket.bucket}: its clients must use {bucket.served_by}"


def _locate(finding: verdict.Finding, bucket: str, region: str) -> verdict.Finding:
    """Adds the bucket's name, if any, to the finding's text, and the region in which to run them to its commands."""
    text = f"bucket {bucket}: {finding.text}" if bucket else finding.text
    return replace(finding, text=text, commands=tuple(f"{command} # in {region}" for command in finding.commands))


def _describe_bucket(bucket: BucketVerdict) -> str:
    state = {Outcome.RECOVERABLE: "stops", Outcome.LOST: "is lost"}.get(bucket.service.outcome, "may not serve")
    return f"bucket {bucket.bucket} {state}: {'; '.join(finding.text for finding in bucket.service.findings)}"


def _choose_command(direction: Direction, bucket: BucketVerdict) -> str:
    if bucket.service.outcome is Outcome.RECOVERABLE:
        return f"{' && '.join(bucket.service.commands)} # only once {direction.source.name} is lost and failed over"
    if bucket.service.outcome is Outcome.LOST and not bucket.served_by:
        return f"dwctl geo bucket {bucket.bucket} --regions REGIONS # add {direction.target.name}"
    return f"dwctl geo bucket {bucket.bucket}"
