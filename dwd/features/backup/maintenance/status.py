"""Schedules the verification and pruning of a repository, and reports whether they failed or are overdue."""

from dwd.base.errors import InvalidArgument
from dwd.base.frozen import frozen
from dwd.base.units import format_time
from dwd.features.backup.catalogue.entries import (
    PRUNE_KIND,
    Depth,
    Outcome,
    Repo,
    VerifyResult,
    policies,
    prune_schedule_name,
    runs,
    verification_records,
)
from dwd.features.backup.catalogue.lookup import require_repo
from dwd.features.backup.context import DrContext
from dwd.features.backup.core.timetable import Timetable
from dwd.features.backup.schedules import Schedule, schedules, set_schedule
from dwd.meta.records import Kept

PRUNE = "prune"
WORKS = (*(depth.value for depth in Depth), PRUNE)
DEFAULT_SCHEDULES = {"catalogue": "30 4 * * *", "content": "30 5 * * 0", PRUNE: "30 3 * * *"}
CONTENT_MS_MAX = 30 * 86_400_000
"""The longest time allowed between content verifications, which read all data in the repository."""
UNPRUNED_MS_MAX = 30 * 86_400_000
"""Without a prune schedule, a manual prune becomes overdue after this time."""


@frozen
class MaintenanceStatus:
    """The status of one kind of maintenance on one repository."""

    repo: str
    work: str
    schedule: Schedule | None
    verdict: VerifyResult | None
    overdue: bool

    @property
    def failed(self) -> bool:
        return self.verdict is not None and self.verdict.outcome is not Outcome.SUCCESSFUL

    @property
    def alarm(self) -> str:
        """The warning for operators, or an empty string if there is no problem."""
        what, verb = f"the {self.work} verification of {self.repo}", f"verify {self.repo} --depth {self.work}"
        if self.work == PRUNE:
            what, verb = f"the prune of {self.repo}", f"prune {self.repo}"
        if self.verdict is not None and self.failed:
            finding = next(iter(self.verdict.findings), self.verdict.summary)
            alarm = f"{what} {self.verdict.outcome}: {finding} (at {format_time(self.verdict.ended_unix_ms)})"
            if self.verdict.findings and self.work in {Depth.CATALOGUE, Depth.CONTENT}:
                alarm += (
                    "; recover the files from a copy, or take a new backup with `dwctl backup run` and remove the "
                    f"damaged ones with `dwctl backup prune {self.repo} --forget BACKUP`"
                )
            return f"{alarm}; to clear this alarm, run `dwctl backup {verb}`"
        return f"{what} is overdue: run `dwctl backup {verb}`" if self.overdue else ""


def schedule_name(repo: str, work: str) -> str:
    """Returns the name of the schedule for one of a repository's maintenance tasks, as listed in WORKS."""
    return prune_schedule_name(repo) if work == PRUNE else f"verify/{repo}/{work}"


async def schedule_maintenance(dr: DrContext, repo: str, work: str, cron: str, *, zone: str = "", by: str) -> None:
    """Schedules the maintenance task `work`, or removes its schedule if `cron` is "off". An empty zone stays.

    Raises InvalidArgument, and whatever `require_repo` raises.
    """
    if work not in WORKS:
        raise InvalidArgument(
            "backup.work", f"cannot schedule {work[:32]!r}", hint=f"specify one of: {', '.join(WORKS)}"
        )
    await require_repo(dr, repo, writable=work == PRUNE)
    old = await schedules(dr).find(name := schedule_name(repo, work))
    timetable = Timetable(cron=cron, zone=zone or (old.value.timetable.zone if old else "UTC"))
    if cron == "off":
        await schedules(dr).remove(name)
        return
    kind, arguments = {
        PRUNE: (PRUNE_KIND, {"repo": repo}),
        Depth.RESTORE: ("drill.run", {"repo": repo, "scenario": "full-restore"}),
    }.get(work, ("backup.verify", {"repo": repo, "depth": work}))
    await set_schedule(dr, name, kind=kind, arguments=arguments, timetable=timetable, asked_by=by)


async def is_less_frequent(dr: DrContext, repo: str, work: str, wanted: Timetable) -> bool:
    """Returns whether `wanted` stops a scheduled task, or leaves more days between its runs. Raises InvalidArgument.

    A repository that has neither a policy nor a backup is still being set up, and does not count.
    """
    old = await schedules(dr).find(schedule_name(repo, work)) if work in WORKS else None
    if old is None:
        return False
    repos_in_use = {policy.value.repo async for policy in policies(dr).each()}
    if repo not in repos_in_use and await anext(runs(dr, repo).each(), None) is None:
        return False
    if wanted.cron == "off":
        return True
    now = dr.clock.unix_ms()
    return wanted.measure_longest_gap_days(now) > old.value.timetable.measure_longest_gap_days(now)


async def read_maintenance_status(dr: DrContext, repo: Kept[Repo]) -> list[MaintenanceStatus]:
    """Returns the status of each maintenance task in WORKS. A scheduled task is overdue once it has missed two runs."""
    last = {record.name: record.value async for record in verification_records(dr, repo.name).each()}
    statuses = []
    for work in WORKS:
        record, verdict, overdue = await schedules(dr).find(schedule_name(repo.name, work)), last.get(work), False
        if record is not None:
            timetable, added = record.value.timetable, repo.value.added_unix_ms
            due = timetable.next_after(timetable.next_after(verdict.ended_unix_ms if verdict else added))
            if work == Depth.CONTENT:
                due = min(due, (verdict.started_unix_ms if verdict else added) + CONTENT_MS_MAX)
            overdue = dr.clock.unix_ms() > due
        elif work == PRUNE:
            since = verdict.ended_unix_ms if verdict else repo.value.added_unix_ms
            overdue = dr.clock.unix_ms() > since + UNPRUNED_MS_MAX
        if overdue and work == PRUNE:
            rules = [policy.value.retention async for policy in policies(dr).each() if policy.value.repo == repo.name]
            overdue = not all(rule.keeps_all for rule in rules)
        schedule = record.value if record else None
        statuses.append(
            MaintenanceStatus(repo=repo.name, work=work, schedule=schedule, verdict=verdict, overdue=overdue)
        )
    return statuses
