"""The console pages for backup policies, repositories and drill results."""

import asyncio
import json
import re
from collections.abc import Mapping, Sequence
from typing import Any

from dwd.api.console.formats import get_optional_field
from dwd.api.console.graph import Graph, Line
from dwd.api.console.page import Page, Part, Section, Transfer, TransferRoute, Values, View
from dwd.api.console.pages.downloads import attachment_headers
from dwd.api.console.pages.lists import ROWS, paginate
from dwd.api.console.pages.trends import build_trend_part
from dwd.api.s3.exchange import Reply
from dwd.base.numbers import parse_number

ALARMS_SHOWN = 10
RUNS_LISTED = 20
MARGIN_SECONDS_MIN = 600
_NEEDED_BY = re.compile(r"\(needed by b(\d+)(?: to b(\d+))?")
"""Matches the backups that a verification names in a finding."""


async def _load_policies(view: View) -> Values:
    policies, repositories, jobs = await asyncio.gather(
        view.read("Backups/ListBackupPolicies"),
        view.read("Repositories/ListRepositories"),
        view.read("Jobs/ListJobs", kind="backup.run", limit=ROWS),
    )
    # A policy repeats the alarms of its repository.
    alarms = dict.fromkeys(alarm for row in (*policies.policies, *repositories.repositories) for alarm in row.alarms)
    return {
        "alarms": list(alarms)[:ALARMS_SHOWN],
        "states": {job.job: job.state for job in jobs.jobs},
        "rows": sorted(policies.policies, key=lambda row: (not row.alarms, row.name))[:ROWS],
        "repositories": sorted(repositories.repositories, key=lambda row: (not row.alarms, row.name))[:ROWS],
    }


async def _load_drills(view: View) -> Values:
    listing = await view.read("Drills/ListDrills")
    tried = (view.read("Drills/ListDrills", scenario=scenario.name) for scenario in listing.scenarios if scenario.runs)
    runs = {scenario.name: scenario.runs for reply in await asyncio.gather(*tried) for scenario in reply.scenarios}
    newest = sorted(((name, run) for name in runs for run in runs[name]), key=lambda pair: -pair[1].began_unix_ms)
    policies, repositories = await asyncio.gather(
        view.read("Backups/ListBackupPolicies"), view.read("Repositories/ListRepositories")
    )
    in_use = {row.settings.repo for row in policies.policies if row.last_backup}
    return {
        "found": listing,
        "repositories": sorted((row.name for row in repositories.repositories), key=lambda name: name not in in_use),
        "rto": drill_graph(runs, "rto_seconds"),
        "rpo": drill_graph(runs, "rpo_seconds"),
        "runs": newest[:RUNS_LISTED],
    }


def drill_graph(runs: Mapping[str, Sequence[Any]], figure: str) -> Graph:
    """Graphs one measurement of the drill runs, such as `rto_seconds`, with a line for each scenario."""
    seen = {
        name: {run.began_unix_ms // 1_000: get_optional_field(run, figure) for run in history}
        for name, history in runs.items()
    }
    times = sorted({second for values in seen.values() for second in values})
    if times:  # a margin keeps the first and the last run off the edges, and gives a lone one a scale
        margin = max(MARGIN_SECONDS_MIN, (times[-1] - times[0]) // 20)
        times = [times[0] - margin, *times, times[-1] + margin]
    lines = [Line(label=name, values=[values.get(second) for second in times]) for name, values in seen.items()]
    return Graph(unix_ms=[second * 1_000 for second in times], lines=lines, unit="s", dots=True)


async def _load_backups(view: View) -> Values:
    listing = await view.read("Repositories/ListBackups", name=view.arguments["repo"])
    repositories = (await view.read("Repositories/ListRepositories")).repositories
    repository = next((row for row in repositories if row.name == view.arguments["repo"]), None)
    findings = [finding for work in repository.upkeep for finding in work.findings] if repository else []
    shown = paginate(view, listing.backups[::-1])
    damage = {row.backup: _find_damage(row.backup, findings) for row in shown.rows}
    return {"found": listing, "shown": shown, "repository": repository, "damage": damage}


def _find_damage(backup: str, findings: Sequence[str]) -> str:
    """Returns the first finding that names the backup, alone or in a range, or an empty string."""
    number = parse_number(backup.removeprefix("b")) or 0
    for finding in findings:
        match = _NEEDED_BY.search(finding)
        if finding.startswith(f"{backup} ") or (match and int(match[1]) <= number <= int(match[2] or match[1])):
            return finding
    return ""


async def _load_report(view: View) -> Values:
    report = await view.read("Drills/GetDrillReport", drill=view.arguments["drill"])
    return {"report": json.loads(report.content)}


async def _download_report(transfer: Transfer) -> Reply:
    arguments = transfer.view.arguments
    form = arguments["format"] or "json"
    report = await transfer.view.call("Drills/GetDrillReport", drill=arguments["drill"], format=form)
    return Reply(headers=attachment_headers(f"drill-{report.job}.{form}"), body=report.content)


PAGES = (
    Page(
        path="/ui/backups",
        title="Backups and drills",
        template="backups.html",
        section=Section.OPERATE,
        query=("span",),
        parts=(
            Part(name="policies", load=_load_policies, seconds=30),
            build_trend_part("dwd.backup.rpo", by="policy", combine="max", unit="s"),
            Part(name="drills", load=_load_drills, seconds=30),
        ),
        files=("pages.css",),
    ),
    Page(
        path="/ui/backups/repositories/{repo}",
        title="Repository {repo}",
        template="repository.html",
        query=("skip",),
        parts=(Part(name="stored", load=_load_backups, seconds=None),),
        files=("pages.css",),
    ),
    Page(
        path="/ui/backups/drills/{drill}",
        title="Drill {drill}",
        template="drill.html",
        load=_load_report,
        transfers=(
            TransferRoute(
                method="GET", path="/ui/backups/drills/{drill}/report", query=("format",), handle=_download_report
            ),
        ),
        files=("pages.css",),
    ),
)
