"""The results of readiness trials, and what follows from them for each bucket.

A trial is a real read or write in a region that could take over. A *dependency* is something that many buckets share: a
shard, a durability profile, a remote tier or a key in Vault.

Invariant: a result that is missing or too old is reported as a gap, and never as a success.
Hazard: other releases read these values as JSON, so new fields need defaults.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import field

from dwd.base.frozen import frozen
from dwd.base.units import counted, format_duration, join_first_few

HOUR_MS = 3_600_000
DEPENDENCY_STALE_MS = HOUR_MS
BUCKET_STALE_MS = 24 * HOUR_MS
NAMES_MAX = 5_000
"""The most bucket names in one report. A gap whose names do not fit applies to every bucket."""
FAILED_BUCKETS_MAX = 50
NOT_FRESH_MAX = 5
AGAIN = "dwctl failover readiness # continues the trials"


@frozen
class Result:
    """The outcome of one trial. `problem` is empty if it succeeded."""

    at_unix_ms: int = 0
    problem: str = ""

    def age_ms(self, now_unix_ms: int) -> int:
        """Returns the age. A result from the future, after the clock was set back, counts as equally old."""
        return abs(now_unix_ms - self.at_unix_ms)


@frozen
class BucketResult(Result):
    """The outcome of reading a bucket's samples."""

    contents: str = ""
    """The `Stock.contents` at the time. The result does not apply to other contents."""
    after_key: str = ""
    """Where the search for samples continues in the next turn."""
    failed_key: str = ""
    failed_version: int = 0
    """The version that could not be read. It is read again, so that a luckier sample cannot hide it."""


@frozen
class Stock:
    """What a bucket that has objects stores in this region."""

    contents: str
    """A text that changes when the bucket is created again, or its blocks use other profiles or tiers."""
    tiers: tuple[str, ...] = ()
    """The schemes of the remote tiers in which it has blocks."""


@frozen
class Dependency:
    """Something that buckets need. `action` completes the words "cannot ...", and `command` shows the cause."""

    name: str
    action: str
    command: str
    buckets: tuple[str, ...] | None = None
    """The buckets that need it, or None if any bucket may."""
    requests: int = 0
    """How many requests to other systems one trial takes."""
    named_key: str = ""
    """The name of the key in Vault, if it is one."""
    unsearched: tuple[str, ...] = ()
    """Further buckets that may need that key."""


@frozen
class Gap:
    """Something that failed or was not tried. `problem` has the region as its implied subject."""

    problem: str
    command: str
    buckets: frozenset[str] | None = None
    """The buckets that are affected, or None if any bucket may be."""
    has_failed: bool = False


@frozen
class TrialReport:
    """What a region knows from its trials. The ages are those of the newest and the oldest result in use."""

    gaps: tuple[Gap, ...] = ()
    newest_ms: int | None = None
    oldest_ms: int | None = None
    is_budget_spent: bool = False
    not_fresh: tuple[str, ...] = ()
    """The trials that were to be repeated but were not, as in "to read from tier far 3 min ago"."""
    vault_works_on: str = ""
    """The node that has just fetched every key from Vault, if any."""
    vault_tried_on: str = ""
    """The node that has just tried every key, with or without success."""
    vault_buckets: frozenset[str] | None = None
    """The buckets that may use some key in Vault. They are searched for only while a key has a gap."""

    def list_problems(self, bucket: str) -> list[str]:
        return [gap.problem for gap in self.gaps if gap.buckets is None or bucket in gap.buckets]

    @property
    def has_failures(self) -> bool:
        return any(gap.has_failed for gap in self.gaps)


@frozen
class Results:
    """The last result of each dependency and bucket, by name."""

    dependencies: Mapping[str, Result] = field(default_factory=dict)
    buckets: Mapping[str, BucketResult] = field(default_factory=dict)

    def find_dependency(self, name: str, now_unix_ms: int) -> Result | None:
        """Returns the dependency's result, unless it is a success that is too old."""
        result = self.dependencies.get(name)
        return result if result and (result.problem or result.age_ms(now_unix_ms) <= DEPENDENCY_STALE_MS) else None

    def find_bucket(self, name: str, stock: Stock, now_unix_ms: int) -> BucketResult | None:
        """Returns the bucket's result, unless it is a success that is too old or was for other contents."""
        if (result := self.buckets.get(name)) is None or result.problem:
            return result
        return result if result.contents == stock.contents and result.age_ms(now_unix_ms) <= BUCKET_STALE_MS else None


def build_report(
    dependencies: Sequence[Dependency], stocks: Mapping[str, Stock], results: Results, now_unix_ms: int
) -> TrialReport:
    """Returns the gaps that the results leave. `stocks` has the buckets with objects to read."""
    by_dependency = {each: results.find_dependency(each.name, now_unix_ms) for each in dependencies}
    by_bucket = {name: results.find_bucket(name, stock, now_unix_ms) for name, stock in stocks.items()}
    ages = [result.age_ms(now_unix_ms) for result in (*by_dependency.values(), *by_bucket.values()) if result]
    gaps, names = [], 0
    for gap in (*_find_dependency_gaps(by_dependency, now_unix_ms), *_find_bucket_gaps(by_bucket, now_unix_ms)):
        names += len(gap.buckets or ())
        fits = names <= NAMES_MAX
        gaps.append(gap if fits else Gap(problem=gap.problem, command=gap.command, has_failed=gap.has_failed))
    return TrialReport(gaps=tuple(gaps), newest_ms=min(ages, default=None), oldest_ms=max(ages, default=None))


def describe_age(region: str, report: TrialReport | None) -> str:
    """Returns a sentence that says when the region last tried to serve."""
    if report is None:
        return f"{region} has tried no reads or writes; only its state was judged"
    if report.newest_ms is None or report.oldest_ms is None:
        return f"{region} has tried no reads or writes{' yet' if report.gaps else ', because it replicates no bucket'}"
    newest, oldest = _format_age(report.newest_ms), _format_age(report.oldest_ms)
    text = f"{region} last tried reads and writes {newest}" + ("" if oldest == newest else f", and some {oldest}")
    return f"{text}; {describe_not_fresh(report)}" if report.not_fresh else text


def describe_not_fresh(report: TrialReport) -> str:
    """Returns why the report has old results where the asker wanted new ones, and how old those are."""
    cause = "the budget of requests is spent" if report.is_budget_spent else "some trials did not finish"
    return f"the result is not fresh: {cause}, so it last tried {', '.join(report.not_fresh)}"


def list_not_fresh(
    dependencies: Sequence[Dependency],
    buckets: Sequence[str],
    stocks: Mapping[str, Stock],
    results: Results,
    now_unix_ms: int,
) -> tuple[str, ...]:
    """Returns `TrialReport.not_fresh` for trials that were left out, oldest first. Those without a result are gaps."""
    ages = [
        (result.age_ms(now_unix_ms), each.action)
        for each in dependencies
        if (result := results.find_dependency(each.name, now_unix_ms))
    ]
    ages.sort(reverse=True)
    if len(ages) > NOT_FRESH_MAX:
        ages[NOT_FRESH_MAX - 1 :] = [(ages[NOT_FRESH_MAX - 1][0], f"use {len(ages) - NOT_FRESH_MAX + 1} more")]
    if kept := {name: each for name in buckets if (each := results.find_bucket(name, stocks[name], now_unix_ms))}:
        oldest_ms = max(each.age_ms(now_unix_ms) for each in kept.values())
        ages.append((oldest_ms, f"read samples of {join_first_few(sorted(kept))}"))
    return tuple(f"to {action} {_format_age(age_ms)}" for age_ms, action in ages)


def _find_dependency_gaps(results: Mapping[Dependency, Result | None], now_unix_ms: int) -> Iterator[Gap]:
    for dependency, result in results.items():
        buckets = None if dependency.buckets is None else frozenset(dependency.buckets)
        if result is None:
            yield Gap(problem=f"has not recently tried to {dependency.action}", command=AGAIN, buckets=buckets)
        elif result.problem:
            problem = f"could not {dependency.action} {_format_age(result.age_ms(now_unix_ms))}: {result.problem}"
            yield Gap(problem=problem, command=dependency.command, buckets=buckets, has_failed=True)
        if dependency.unsearched and (result is None or result.problem):
            problem = (
                f"could not search all of {join_first_few(dependency.unsearched)} for objects under named key "
                f"{dependency.named_key}, which may not work"
            )
            yield Gap(problem=problem, command=dependency.command, buckets=frozenset(dependency.unsearched))


def _find_bucket_gaps(results: Mapping[str, BucketResult | None], now_unix_ms: int) -> Iterator[Gap]:
    failed = [(name, result) for name, result in results.items() if result and result.problem]
    for name, result in failed[:FAILED_BUCKETS_MAX]:
        problem = f"could not read a sample of {name} {_format_age(result.age_ms(now_unix_ms))}: {result.problem}"
        yield Gap(problem=problem, command="dwctl doctor", buckets=frozenset({name}), has_failed=True)
    if others := [name for name, _ in failed[FAILED_BUCKETS_MAX:]]:
        problem = f"could not read samples of {counted(len(others), 'more bucket')}"
        yield Gap(problem=problem, command="dwctl doctor", buckets=frozenset(others), has_failed=True)
    if untried := [name for name, result in results.items() if result is None]:
        problem = f"has not recently read samples of {join_first_few(untried)}"
        yield Gap(problem=problem, command=AGAIN, buckets=frozenset(untried))


def _format_age(age_ms: int) -> str:
    seconds = round(age_ms / 1000)
    return f"{seconds} s ago" if seconds < 60 else f"{format_duration(seconds)} ago"
