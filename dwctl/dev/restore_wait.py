"""Waits for a development cluster that restores itself from a backup."""

from __future__ import annotations

import time
from collections.abc import Mapping
from typing import Any

from dwctl.commands.features.backup.restore import KIND, restore_document
from dwctl.context import read_cluster
from dwctl.dev.cluster import SETTLE_POLL_SECONDS, SETTLE_SECONDS, Report
from dwctl.dev.layout import DevFolder, load_plan
from dwctl.jobs import require_done, states
from dwctl.session import Client, connected
from dwd.base.errors import AlreadyExists, InvalidArgument, Unavailable


def founding_options(
    folder: DevFolder, fields: Mapping[str, str], *, nodes: int, federation: bool, drill: bool = False
) -> list[str]:
    """Returns the options of `dwd init` for a restore, or none. Raises InvalidArgument."""
    options = [f"--{name}={value}" for name, value in fields.items() if value] + ["--drill"] * drill
    if not options:
        return []
    if federation or folder.federation.exists():
        raise InvalidArgument("dev.is_federation", "a backup restores one cluster", hint="leave out --regions")
    return [*options, f"--wait-for-nodes={len(load_plan(folder).nodes) if folder.plan.exists() else nodes}"]


def restored_lines(document: Mapping[str, Any]) -> str:
    """Returns the lines that `dev up` prints about a restore, if there was one."""
    if (found := document.get("restore")) is None:
        return ""
    notes = "".join(f"  note        {note}\n" for note in found["notes"])
    notes += "".join(f"  to do       {task}\n" for task in found.get("remaining", ()))
    return f"  restored    the state of {found['recovered']}; versions proven: {found['proof']['proven']}\n{notes}"


def wait_restored(folder: DevFolder, report: Report) -> dict[str, Any]:
    """Returns the record of the restore once it is verified. Raises DwError if it failed or did not start."""
    with connected(read_cluster(folder.cluster)) as client:
        report("waiting for the restore to begin")
        job, member = _begun(client, folder), ""
        for state in states(client, job, lambda _: None):
            if state.over:
                require_done(state)
            elif member != (member := state.blocker or state.step_name):
                report(f"{job}: {member}")
        return restore_document(client, job)


def _begun(client: Client, folder: DevFolder) -> str:
    deadline = time.monotonic() + SETTLE_SECONDS
    order = folder.identity(load_plan(folder).nodes[0].name) / "restore.sealed"
    while time.monotonic() < deadline:
        ordered = order.exists()
        for job in client.ask(
            client.jobs.ListJobs, client.jobs_pb.ListJobsRequest(over=True, limit=100, kind=KIND)
        ).jobs:
            if job.asked_by == "init":
                return str(job.job)
        if not ordered:
            message = f"{folder.root} holds a cluster that was not made from a backup"
            raise AlreadyExists("dev.not_new", message, hint="choose another --dir, or use `dwctl restore`")
        time.sleep(SETTLE_POLL_SECONDS)
    raise Unavailable("dev.restore_waits", "the restore has not begun", hint="see dr.founding in `dwctl worker list`")
