"""The conditions that `dwctl wait` knows: how they are written, and how the cluster is asked about them.

Invariant: what is not known does not hold.
"""

from __future__ import annotations

import re
import time
from collections.abc import Callable, Mapping
from contextlib import AbstractContextManager, suppress

from dwctl import live_view
from dwctl.errors import WaitTimeout
from dwctl.session import STATUS_SECONDS, Client, cluster_status
from dwctl.upgrades.discovery import upgrade_status
from dwd.base.errors import DwError, InvalidArgument, NotFound
from dwd.base.frozen import frozen
from dwd.base.quantities import parse_duration, plain_duration
from dwd.base.units import counted, first_few, format_duration


@frozen
class Seen:
    """Whether a condition holds, and what was found, in a few words."""

    holds: bool
    found: str


Look = Callable[["Client"], Seen]


def parse_condition(text: str) -> Look:
    """Returns what looks at the condition once. Raises InvalidArgument."""
    for form, look in _FORMS.items():
        pattern = re.sub(r"=(.+)", r"=(\1)", form).replace("NAME", "([^=<]+)").replace("TIME", "(.+)")
        if match := re.fullmatch(pattern, text, re.IGNORECASE):
            *names, last = match.groups()
            with suppress(InvalidArgument):
                return _bound(look, (*names, plain_duration(last) if "TIME" in form else last.lower()))
    raise InvalidArgument(
        "dwctl.condition", f"invalid condition: {text[:80]!r}", hint=f"use one of: {'  '.join(FORMS)}"
    )


def wait_until(
    connect: Callable[[], AbstractContextManager[Client]],
    looks: Mapping[str, Look],
    deadline: float,
    note: Callable[[str], None],
) -> dict[str, str]:
    """Waits until all conditions hold together, and returns what each found. `note` is told what is missing.

    At the deadline it raises WaitTimeout, or the last error if no node responds.
    """
    polls = live_view.follow(connect, lambda client: {text: look(client) for text, look in looks.items()}, patient=True)
    last_note = ""
    while True:
        seen = next(polls)
        if isinstance(seen, DwError):
            error = seen
        elif unmet := "; ".join(f"{text} ({result.found})" for text, result in seen.items() if not result.holds):
            error = WaitTimeout("dwctl.not_yet", f"still waiting for {unmet}", hint="see `dwctl why cluster`")
        else:
            return {text: result.found for text, result in seen.items()}
        if time.monotonic() >= deadline:
            raise error
        if error.message != last_note:
            last_note = error.message
            note(f"still waiting: {last_note}" if error is seen else last_note)


def _bound(look: Callable[..., Seen], words: tuple[str, ...]) -> Look:
    return lambda client: look(client, *words)


def _cluster(client: Client, wanted: str) -> Seen:
    status = cluster_status(client)
    holds = status.health == "healthy" or (wanted, status.health) == ("serving", "degraded")
    return Seen(holds=holds, found=": ".join((status.health, *status.reasons[:1])))


def _node(client: Client, name: str, wanted: str) -> Seen:
    node = next((one for one in cluster_status(client).nodes if name in {one.name, one.id}), None)
    if node is None:  # it may be about to join
        return Seen(holds=False, found="node not found")
    return Seen(holds=wanted in {node.state, node.standing}, found=f"{node.state}, {node.standing}")


def _layout(client: Client, _ready: str) -> Seen:
    status = cluster_status(client)
    # A new node is up a moment before it has registered its devices.
    with_devices = {device.node for device in status.devices}
    if bare := [node.name or node.id for node in status.nodes if node.id not in with_devices]:
        return Seen(holds=False, found=f"no device is registered on {first_few(bare)}")
    layout = client.ask(client.layouts.ShowLayout, client.layout_pb.ShowLayoutRequest(), seconds=STATUS_SECONDS)
    if not layout.epoch:
        return Seen(holds=False, found="no layout exists yet")
    waiting = sum(device.state == "waiting" for device in layout.devices)
    advice = "; automatic layouts are off, see `dwctl layout plan`" if waiting and not layout.automatic else ""
    return Seen(holds=not waiting, found=f"{counted(waiting, 'device')} waiting{advice}")


def _heal(client: Client, _done: str) -> Seen:
    status = client.ask(client.healing.HealStatus, client.heal_pb.HealStatusRequest(), seconds=STATUS_SECONDS)
    if status.unknown_shards or status.uncounted_shards:
        return Seen(holds=False, found="some shards have not been counted yet")
    left = max(status.degraded + status.stranded, status.parked_count, sum(one.blocks for one in status.classes))
    left = max(left, status.stored.underprotected_blocks)
    if status.stored.recounting and not left:
        return Seen(holds=False, found="blocks are being counted again")
    return Seen(holds=not left, found=f"{counted(left, 'block')} remaining")


def _job(client: Client, name: str, wanted: str) -> Seen:
    job = client.ask(client.jobs.GetJob, client.jobs_pb.GetJobRequest(job=name))
    if job.over and wanted not in {"ended", job.state}:
        raise DwError(
            "dwctl.never", f"{name} has already ended with state {job.state}", hint=f"see `dwctl job show {name}`"
        )
    return Seen(holds=job.over, found=job.state)


def _region(client: Client, name: str, wanted: str) -> Seen:
    regions = client.ask(client.failovers.ShowRegionHealth, client.failover_pb.ShowRegionHealthRequest()).regions
    region = next((one for one in regions if one.name == name), None)
    if region is None:
        raise NotFound("dwctl.no_such_region", f"region {name} not found", hint="see `dwctl region list`")
    return Seen(holds=wanted in {region.health, region.state}, found=f"{region.health}, {region.state}")


def _lag(client: Client, limit: str) -> Seen:
    links = client.ask(client.geo.GeoStatus, client.geo_pb.GeoStatusRequest()).links
    if not links:
        return Seen(holds=False, found="this region does not replicate to any other region")
    worst = max(links, key=lambda link: link.lag.seconds)
    holds = worst.lag.seconds < parse_duration(limit)
    return Seen(holds=holds, found=f"{worst.region} is {format_duration(worst.lag.seconds)} behind")


def _rpo(client: Client, name: str, limit: str) -> Seen:
    request = client.backups_pb.ListBackupPoliciesRequest(name=name)
    (policy,) = client.ask(client.backups.ListBackupPolicies, request).policies
    if not policy.HasField("rpo_seconds"):
        return Seen(holds=False, found="no backup exists yet")
    return Seen(holds=policy.rpo_seconds < parse_duration(limit), found=format_duration(policy.rpo_seconds))


def _upgrade(client: Client, wanted: str) -> Seen:
    status = upgrade_status(client)
    phase = status.upgrade.phase.replace(" ", "-")
    # The last node of a rollback may switch after the record says that it is over.
    late = phase == "rolled-back" and any(one.release in {"", status.upgrade.target} for one in status.nodes)
    # A job that was just started has yet to change the record, which still tells how the job before it ended.
    outdated = status.HasField("job") and status.job.job != status.upgrade.job
    return Seen(holds=phase == wanted and not late and not outdated, found=status.summary)


_FORMS: dict[str, Callable[..., Seen]] = {
    "cluster=healthy|serving": _cluster,
    "node/NAME=up|down|drained": _node,
    "layout=ready": _layout,
    "heal=done": _heal,
    "job/NAME=done|ended": _job,
    "region/NAME=healthy|unhealthy|active|fenced": _region,
    "upgrade=canary|rolling|stopped|upgraded|finalized|rolled-back": _upgrade,
    "lag<TIME": _lag,
    "rpo/NAME<TIME": _rpo,
}
FORMS = tuple(_FORMS)
