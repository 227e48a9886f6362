"""Writes the page of versions from the code: series, wire range, formats, gates and migrations."""

from collections.abc import Iterable, Iterator
from textwrap import fill

from dwd.api.plugins.registry import CATALOGUE
from dwd.base.gates import DESCRIPTIONS
from dwd.base.releases import (
    OLDEST_SERVED_SERIES,
    PREVIOUS_SERIES,
    SERIES,
    THIS,
    THIS_SERIES,
    series_for_active_version,
)
from dwd.meta.core.command_versions import SINCE
from dwd.net.rpc.wire_versions import WIRE
from dwd.node.config.former_names import RENAMED
from dwd.node.data_dir.formats import FORMATS, MIGRATIONS

COLUMNS = 120
HEAD = f"""\
# Versions

`make docs` generates this page for dwd {THIS}. `dwd about` prints the same facts for any binary.

| version | meaning | this release |
| --- | --- | --- |
| release | which binary runs | {THIS} |
| active version | which features the cluster uses, even if its binaries have more | up to {THIS_SERIES.version} |
| wire range | the protocol between nodes; two nodes need a version in common | {WIRE} |
| format | how one kind of file or value is laid out | [below](#formats) |

## Series

A *series* is a release without its patch number. Releases of one series can replace each other at any time.
A binary opens the data of its own series and of [every earlier one](upgrades.md#compatibility).

Daemons that run side by side must be of one series, or of two adjacent ones. So a rolling upgrade to dwd {THIS}
begins at a cluster that is finalized at **{PREVIOUS_SERIES.name} or {THIS_SERIES.name}**.
A cluster that is [stopped for the upgrade](upgrades.md#upgrade-a-stopped-cluster) may have any release.
dwd 0.1 counts as the series 1.0.
"""
OUTSIDE = """\
In these cases a binary stops with an error, and changes nothing:

| case | code |
| --- | --- |
| it starts on data that is finalized at a later series | `release.finalized` |
| its peers are not finalized at the previous series, or a rollback would go further back | `release.skipped` |
| it joins a cluster that is finalized at a later series | `join.version_older` |
| its cluster was finalized at a later series while it was away | `meta.version_newer` |
| it lacks a migration that the node has applied | `migration.unknown` |
| it has such a migration in another form | `migration.checksum_changed` |

`dwctl` works with the daemons of other series. It warns, and reports when a node lacks one of its commands.
"""


def reference() -> str:
    """Returns the text of docs/versions.md."""
    series = ((one.name, one.follows or "", one.version) for one in SERIES)
    parts = (
        HEAD,
        _table(("series", "follows", "active version once finalized"), series),
        OUTSIDE,
        *_migrations(),
        "## Formats\n",
        "A binary reads these versions. Until an upgrade is finalized, it writes what the earlier series can read.\n",
        _table(("format", "where", "newest version"), ((f"`{one.name}`", one.place, one.version) for one in FORMATS)),
        *_gates(),
    )
    return "\n".join(parts)


def _migrations() -> Iterator[str]:
    yield "## Migrations\n"
    yield _table(
        ("number", "name", "kind", "changes", "active version", "rollback", "checksum"),
        (
            (
                one.number,
                one.name,
                one.kind,
                ", ".join(one.scopes),
                one.version,
                "none" if one.irreversible else "yes",
                f"`{one.checksum[:12]}`",
            )
            for one in MIGRATIONS
        ),
    )
    for one in MIGRATIONS:
        if one.irreversible:
            yield fill(f"{one} cannot be rolled back. {one.irreversible}", COLUMNS) + "\n"
    yield "These names of `dwd.toml` have changed. A former name works, with a warning, in every later release.\n"
    yield _table(("former name", "name"), ((f"`{former}`", f"`{now}`") for former, now in RENAMED.items()))


def _gates() -> Iterator[str]:
    yield "## Gates\n"
    yield "A feature exists once `dwctl upgrade finalize` has activated its version."
    yield "Before that it fails with `meta.version_needed`.\n"
    for version in range(THIS_SERIES.version, OLDEST_SERVED_SERIES.version, -1):
        descriptions = DESCRIPTIONS.get(version, [])
        yield f"### Version {version} (dwd {series_for_active_version(version).name})\n"
        names = {
            "Settings": [f"`{name}`" for name, setting in CATALOGUE.items() if setting.since == version],
            "Raft commands": sorted(kind.__name__ for kind, since in SINCE.items() if since == version),
        }
        items = [*descriptions, *(f"{title}: {', '.join(listed)}." for title, listed in names.items() if listed)]
        yield "".join(fill(f"* {item}", COLUMNS, subsequent_indent="  ") + "\n" for item in items)


def _table(head: tuple[str, ...], rows: Iterable[tuple[object, ...]]) -> str:
    return "".join(f"| {' | '.join(map(str, row))} |\n" for row in (head, ("---",) * len(head), *rows))
