"""Formats job plans, and explains how a plan differs from the one that was approved."""

import json
import re
from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path

from dwd.base.errors import Conflict, DwError, InvalidArgument
from dwd.base.escaping import escape_invisible
from dwd.base.frozen import frozen
from dwd.base.parse_limits import count_values
from dwd.base.step_titles import step_title
from dwd.base.units import MIB
from dwd.base.user_files import read_text
lazy from dwctl.client import AdminClient
lazy from dwd.pb.admin.v1 import jobs_pb2

PLAN_SECONDS = 60.0
_SLOW_PLANS = {"upgrade.roll": 330.0, "upgrade.rollback": 330.0, "upgrade.regions": 600.0}
"""The planning timeouts of upgrade jobs, in seconds.

They exceed PLAN_SECONDS because planning an upgrade tests the new release on every node.
"""
HASH_CHARS_SHOWN = 16
JOBS_NAMED_MAX = 5
PLAN_VALUES_MAX = 1_000_000
_HASH = re.compile(r"[0-9a-f]{8,64}")


@frozen
class Agreed:
    """An approved plan. `lines` is None if only its hash or a hash prefix is known."""

    hash: str
    lines: Sequence[str] | None = None


def planning_timeout(kind: str) -> float:
    """Returns how many seconds a node may take to plan a job of this kind."""
    return _SLOW_PLANS.get(kind, PLAN_SECONDS)


def fetch_plan(client: AdminClient, start: jobs_pb2.StartJobRequest) -> jobs_pb2.JobPlanInfo:
    request = client.jobs_pb.PlanJobRequest(kind=start.kind, arguments=start.arguments, force=start.force)
    plan: jobs_pb2.JobPlanInfo = client.ask(client.jobs.PlanJob, request, seconds=planning_timeout(start.kind))
    return plan


def format_plan(plan: jobs_pb2.JobPlanInfo) -> Iterator[str]:
    """Yields the plan's lines as shown for confirmation."""
    yield from map(escape_invisible, plan.lines)
    yield from plan.estimates
    yield from (f"warning: {line}" for line in plan.warnings)
    yield "steps: " + ", ".join(map(step_title, plan.steps))


def to_agreed_plan(plan: jobs_pb2.JobPlanInfo) -> Agreed:
    return Agreed(hash=plan.hash, lines=_list_stable_lines(plan.lines, plan.warnings, plan.steps))


def read_approved_plan(given: str) -> Agreed:
    """Reads the value of --plan: a hash, or a file that `--dry-run --json` printed. Raises InvalidArgument."""
    if _HASH.fullmatch(given):
        return Agreed(hash=given)
    with suppress(OSError, ValueError, LookupError, TypeError, RecursionError):
        text = read_text(Path(given), bytes_max=16 * MIB)
        if count_values(text) <= PLAN_VALUES_MAX and _HASH.fullmatch((plan := json.loads(text))["hash"]):
            return Agreed(hash=plan["hash"], lines=_list_stable_lines(plan["lines"], plan["warnings"], plan["steps"]))
    raise InvalidArgument(
        "dwctl.not_a_plan",
        f"{given[:80]!r} is neither a plan hash nor a plan file",
        hint="use --dry-run to print the hash, or `--dry-run --json > FILE` to write the file",
    )


def plan_changed_error(client: AdminClient, agreed: Agreed, now: jobs_pb2.JobPlanInfo) -> Conflict:
    """Returns a Conflict that shows how the plan changed, and which running jobs may be the cause."""
    lines = _list_stable_lines(now.lines, now.warnings, now.steps)
    if agreed.lines is None:
        details = [f"now: {line}" for line in lines]
    else:
        details = [f"- {line}" for line in agreed.lines if line not in lines]
        details += [f"+ {line}" for line in lines if line not in agreed.lines]
        details = details or ["the text is the same, but the arguments or details differ"]
    with suppress(DwError):
        live = client.ask(client.jobs.ListJobs, client.jobs_pb.ListJobsRequest(limit=JOBS_NAMED_MAX)).jobs
        details += [f"running: {job.job} {job.kind}, started by {job.asked_by}" for job in live]
    return Conflict(
        "job.plan_changed",
        "\n  ".join(["the plan has changed since it was shown, so nothing was started:", *details]),
        hint="review the new plan with --dry-run, then start it",
        hash=now.hash,
    )


def _list_stable_lines(lines: Sequence[str], warnings: Sequence[str], steps: Sequence[str]) -> list[str]:
    """Returns the plan's lines without the estimates, which vary and are not part of the hash."""
    return [*lines, *(f"warning: {line}" for line in warnings), "steps: " + ", ".join(steps)]
