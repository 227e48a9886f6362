"""Parses and checks the conditions of `dwctl wait`.

Invariant: a condition whose state is unknown counts as unmet.
"""

import re
import time
from collections.abc import Callable, Mapping
from contextlib import AbstractContextManager, suppress

from dwctl import live_view
from dwctl.errors import WaitTimeout
from dwctl.session import STATUS_SECONDS, Client, cluster_status
from dwctl.upgrades.status import fetch_upgrade_status
from dwd.base.errors import DwError, InvalidArgument, NotFound
from dwd.base.frozen import frozen
from dwd.base.quantities import normalize_duration, parse_duration
from dwd.base.units import counted, format_duration, join_first_few

INSPECTION_SECONDS = 60.0


@frozen
class Seen:
    """The result of checking a condition: whether it holds, and a short description of the observed state."""

    holds: bool
    found: str


Look = Callable[["Client"], Seen]


def parse_condition(text: str) -> Look:
    """Returns a function that checks the condition once. Raises InvalidArgument."""
    for form, check in _FORMS.items():
        pattern = re.sub(r"=(.+)", r"=(\1)", form).replace("NAME", "([^=<]+)").replace("TIME", "(.+)")
        if match := re.fullmatch(pattern, text, re.IGNORECASE):
            *names, last = match.groups()
            with suppress(InvalidArgument):
                return _bind_arguments(check, (*names, normalize_duration(last) if "TIME" in form else last.lower()))
    raise InvalidArgument(
        "dwctl.condition", f"invalid condition: {text[:80]!r}", hint=f"use one of: {'  '.join(FORMS)}"
    )


def wait_until(
    connect: Callable[[], AbstractContextManager[Client]],
    looks: Mapping[str, Look],
    deadline: float,
    note: Callable[[str], None],
) -> dict[str, str]:
    """Polls until all conditions hold at the same time, and returns the observed state of each.

    `looks` maps each condition's text to the function that checks it. Unmet conditions are reported to `note`. At the
    deadline, raises WaitTimeout, or the last error if no node responds.
    """
    polls = live_view.poll_cluster(
        connect, lambda client: {text: check(client) for text, check in looks.items()}, patient=True
    )
    last_note = ""
    while True:
        results = next(polls)
        if isinstance(results, DwError):
            error = results
        elif unmet := "; ".join(f"{text} ({result.found})" for text, result in results.items() if not result.holds):
            error = WaitTimeout("dwctl.not_yet", f"still waiting for {unmet}", hint="see `dwctl why cluster`")
        else:
            return {text: result.found for text, result in results.items()}
        if time.monotonic() >= deadline:
            raise error
        if error.message != last_note:
            last_note = error.message
            note(f"still waiting: {last_note}" if error is results else last_note)


def _bind_arguments(check: Callable[..., Seen], arguments: tuple[str, ...]) -> Look:
    return lambda client: check(client, *arguments)


def _check_cluster(client: Client, wanted: str) -> Seen:
    status = cluster_status(client)
    holds = status.health == "healthy" or (wanted, status.health) == ("serving", "degraded")
    return Seen(holds=holds, found=": ".join((status.health, *status.reasons[:1])))


def _check_node(client: Client, name: str, wanted: str) -> Seen:
    node = next((info for info in cluster_status(client).nodes if name in {info.name, info.id}), None)
    if node is None:  # it may be about to join
        return Seen(holds=False, found="node not found")
    return Seen(holds=wanted in {node.state, node.standing}, found=f"{node.state}, {node.standing}")


def _check_layout(client: Client, _ready: str) -> Seen:
    status = cluster_status(client)
    # A new node is up a moment before it has registered its devices.
    with_devices = {device.node for device in status.devices}
    if bare := [node.name or node.id for node in status.nodes if node.id not in with_devices and not node.arbiter]:
        return Seen(holds=False, found=f"no device is registered on {join_first_few(bare)}")
    layout = client.ask(client.layouts.ShowLayout, client.layout_pb.ShowLayoutRequest(), seconds=STATUS_SECONDS)
    if not layout.epoch:
        return Seen(holds=False, found="no layout exists yet")
    waiting = sum(device.state == "waiting" for device in layout.devices)
    advice = "; automatic layouts are off, see `dwctl layout plan`" if waiting and not layout.automatic else ""
    return Seen(holds=not waiting, found=f"{counted(waiting, 'device')} waiting{advice}")


def _check_heal(client: Client, _done: str) -> Seen:
    status = client.ask(client.healing.HealStatus, client.heal_pb.HealStatusRequest(), seconds=STATUS_SECONDS)
    if status.unknown_shards or status.uncounted_shards:
        so_far = f"; at least {counted(status.degraded_min, 'block')} remaining" if status.degraded_min else ""
        return Seen(holds=False, found=f"some shards have not been counted yet{so_far}")
    remaining = max(
        status.degraded + status.stranded, status.parked_count, sum(group.blocks for group in status.classes)
    )
    remaining = max(remaining, status.stored.underprotected_blocks)
    if status.stored.recounting and not remaining:
        return Seen(holds=False, found="blocks are being counted again")
    return Seen(holds=not remaining, found=f"{counted(remaining, 'block')} remaining")


def _check_job(client: Client, name: str, wanted: str) -> Seen:
    job = client.ask(client.jobs.GetJob, client.jobs_pb.GetJobRequest(job=name))
    if job.over and wanted not in {"ended", job.state}:
        raise DwError(
            "dwctl.never", f"{name} has already ended with state {job.state}", hint=f"see `dwctl job show {name}`"
        )
    return Seen(holds=job.over, found=job.state)


def _check_region(client: Client, name: str, wanted: str) -> Seen:
    regions = client.ask(client.failovers.ShowRegionHealth, client.failover_pb.ShowRegionHealthRequest()).regions
    region = next((info for info in regions if info.name == name), None)
    if region is None:
        raise NotFound("dwctl.no_such_region", f"region {name} not found", hint="see `dwctl region list`")
    return Seen(holds=wanted in {region.health, region.state}, found=f"{region.health}, {region.state}")


def _check_replication_lag(client: Client, limit: str) -> Seen:
    links = client.ask(client.geo.GeoStatus, client.geo_pb.GeoStatusRequest()).links
    if not links:
        return Seen(holds=False, found="this region does not replicate to any other region")
    worst = max(links, key=lambda link: link.lag.seconds)
    holds = worst.lag.seconds < parse_duration(limit)
    return Seen(holds=holds, found=f"{worst.region} is {format_duration(worst.lag.seconds)} behind")


def _check_backup_rpo(client: Client, name: str, limit: str) -> Seen:
    request = client.backups_pb.ListBackupPoliciesRequest(name=name)
    (policy,) = client.ask(client.backups.ListBackupPolicies, request).policies
    if policy.HasField("rpo_seconds") and policy.rpo_seconds < parse_duration(limit):
        request.inspect = True  # only now, because S3 servers bill the listings
        (policy,) = client.ask(client.backups.ListBackupPolicies, request, seconds=INSPECTION_SECONDS).policies
    if policy.target_damage:
        return Seen(holds=False, found=policy.target_damage)
    if not policy.HasField("rpo_seconds"):
        return Seen(holds=False, found="no backup exists yet")
    return Seen(holds=policy.rpo_seconds < parse_duration(limit), found=format_duration(policy.rpo_seconds))


def _check_upgrade(client: Client, wanted: str) -> Seen:
    status = fetch_upgrade_status(client)
    phase = status.upgrade.phase.replace(" ", "-")
    # The last node of a rollback may switch after the record says that it is over.
    late = phase == "rolled-back" and any(node.release in {"", status.upgrade.target} for node in status.nodes)
    # A job that was just started has not updated the record yet, which still shows the previous job's outcome.
    outdated = status.HasField("job") and status.job.job != status.upgrade.job
    return Seen(holds=phase == wanted and not late and not outdated, found=status.summary)


_FORMS: dict[str, Callable[..., Seen]] = {
    "cluster=healthy|serving": _check_cluster,
    "node/NAME=up|down|drained": _check_node,
    "layout=ready": _check_layout,
    "heal=done": _check_heal,
    "job/NAME=done|ended": _check_job,
    "region/NAME=healthy|unhealthy|active|fenced": _check_region,
    "upgrade=canary|rolling|stopped|upgraded|finalized|rolled-back": _check_upgrade,
    "lag<TIME": _check_replication_lag,
    "rpo/NAME<TIME": _check_backup_rpo,
}
FORMS = tuple(_FORMS)
