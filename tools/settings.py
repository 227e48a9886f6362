"""Writes the reference of the cluster's settings from their declarations."""

from __future__ import annotations

from collections.abc import Iterator
from textwrap import fill

from dwd.api.plugins.registry import CATALOGUE
from dwd.base.policy import TIERS
from dwd.base.settings.declaration import AnySetting

COLUMNS = 120
HEAD = """\
# Settings of the cluster

`make docs` writes this page from the declarations. `dwctl settings set NAME VALUE` changes a setting while the cluster
runs ([how](how-to/change-a-setting.md)). What each node reads from its own file is in [dwd.toml](../deploy/dwd.toml).

A value comes from the last of these that gives one: the default, the tier, the cluster, and the node, bucket or region.
"""


def reference() -> str:
    """Returns the text of docs/settings.md."""
    sections = (line for setting in CATALOGUE.values() for line in _section(setting))
    return "\n".join((HEAD, *_tiers(), *sections)) + "\n"


def _tiers() -> Iterator[str]:
    yield "## What the tiers call for\n"
    yield f"| setting | {' | '.join(TIERS)} |"
    yield "| --- " * (1 + len(TIERS)) + "|"
    for setting in CATALOGUE.values():
        if setting.tiers:
            values = (setting.kind.show(setting.tiers.get(tier, setting.default)) for tier in TIERS.values())
            yield f"| `{setting.name}` | {' | '.join(values)} |"
    yield "\n## All settings"


def _section(setting: AnySetting) -> Iterator[str]:
    yield f"\n### `{setting.name}`\n"
    yield fill(setting.affects, COLUMNS, break_on_hyphens=False) + "\n"
    yield f"* It takes {setting.kind.allowed}."
    yield f"* The default is `{setting.kind.show(setting.default)}`" + (", or the tier's." if setting.tiers else ".")
    if setting.per:
        yield f"* One {setting.per} can have its own value: `--{setting.per}`."
    if not setting.portable:
        yield "* Backups do not hold it."
