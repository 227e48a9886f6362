"""The page of `dwctl settings explain`."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING

from dwctl.commands.cluster.settings.changes import NODES_NAMED, node_lines, subject
from dwctl.text import when
from dwd.base.units import counted

if TYPE_CHECKING:
    from dwd.pb.admin.v1 import settings_pb2


def explanation_lines(found: settings_pb2.SettingExplanation) -> Iterator[str]:
    """Yields the lines for people."""
    setting = found.setting
    yield f"{subject(setting.name, setting.scope)} is {setting.value}"
    yield f"  {found.affects}"
    yield f"from       {_source(setting.source, found.tier)}"
    if found.overridden:
        yield "overrides  " + ", ".join(f"{one.value} of {_source(one.source, found.tier)}" for one in found.overridden)
    if found.own_values:
        named = [f"{one.value} for {one.scope}" for one in found.own_values[:NODES_NAMED]]
        more = len(found.own_values) - len(named)
        yield f"except     {', '.join(named)}" + (f", and {more} more" if more else "")
    yield f"since      {_since(found)}"
    if found.since_reason:
        yield f"reason     {found.since_reason}"
    yield f"takes      {found.allowed}" + (f"; also for one {found.per}" if found.per else "")
    if found.ineffective:
        yield f"no effect  {found.ineffective}"
    behind = [one for one in found.nodes if one.state != "current"]
    sure = f"{len(found.nodes) - len(behind)} of {counted(len(found.nodes), 'node')}"
    yield f"in effect  {'not everywhere' if behind else 'yes'}: confirmed by {sure}"
    yield from node_lines(behind)


def _source(source: str, tier: str) -> str:
    return {"default": "the default", "tier": f"the tier {tier}"}.get(source, f"the {source}")


def _since(found: settings_pb2.SettingExplanation) -> str:
    if found.since_version:
        return f"{when(found.since_unix_ms)}, version {found.since_version}, by {found.since_by}"
    return when(found.since_unix_ms) if found.since_unix_ms else "as far back as the history goes"
