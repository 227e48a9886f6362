"""Writes the reference of the cluster's settings from their declarations."""

from collections.abc import Iterator
from textwrap import fill

from dwd.api.plugins.registry import CATALOGUE
from dwd.base.policy import TIERS
from dwd.base.releases import series_for_active_version
from dwd.base.settings.declaration import AnySetting

COLUMNS = 120
HEAD = """\
# Cluster settings

`make docs` generates this page. `dwctl settings set NAME VALUE` [changes a setting](install.md#cluster-settings) while
the
cluster runs. The settings of a single node are in [dwd.toml](../deploy/dwd.toml).

Later sources override earlier ones: the default, the tier, the cluster, and then the node, bucket or region.
"""


def reference() -> str:
    """Returns the text of docs/settings.md."""
    sections = (line for setting in CATALOGUE.values() for line in _section(setting))
    return "\n".join((HEAD, *_tiers(), *sections)) + "\n"


def _tiers() -> Iterator[str]:
    yield "## Defaults by tier\n"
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
    yield f"* Accepts {setting.kind.allowed}."
    yield f"* The default is `{setting.kind.show(setting.default)}`" + (
        ", unless the tier sets one." if setting.tiers else "."
    )
    if setting.per:
        yield f"* Override it for one {setting.per} with `--{setting.per}`."
    if setting.is_in_node_file:
        yield "* A value in a node's dwd.toml or environment overrides it there."
    if setting.since:
        yield f"* Needs a cluster that is finalized at {series_for_active_version(setting.since).name} or later."
    if not setting.portable:
        yield "* A restore does not simply copy it, because it may not suit another cluster."
