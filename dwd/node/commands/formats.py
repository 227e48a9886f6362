"""The commands about, trial, examine and migrate, which check this binary's compatibility and update its settings."""

import json
import os
from dataclasses import asdict
from typing import TYPE_CHECKING, Annotated

import typer

from dwd.base.exits import Exit
from dwd.node.commands.common import ConfigOption, JsonFlag, print_line
from dwd.runtime.importing import speed_up_imports

if TYPE_CHECKING:
    from dwd.node.config.settings import Settings
    from dwd.node.upgrade.trial import TrialResult


def about(as_json: JsonFlag = False) -> None:
    """Show this release, the cluster versions it supports, and its formats and migrations."""
    with speed_up_imports():
        from dwd.base.releases import SERIES, THIS, THIS_SERIES
        from dwd.net.rpc.wire_versions import WIRE
        from dwd.node.data_dir.formats import FORMATS, MIGRATIONS

    facts = {
        "release": str(THIS),
        "series": THIS_SERIES.name,
        "follows": THIS_SERIES.follows,
        "version": THIS_SERIES.version,
        "wire": asdict(WIRE),
        "formats": [asdict(entry) for entry in FORMATS],
        "migrations": [asdict(entry) for entry in MIGRATIONS],
    }
    window = ", ".join(f"{entry.name} (active version {entry.version})" for entry in SERIES)
    lines = [
        f"dwd {THIS}",
        f"  cluster versions  {window}",
        f"  upgrades from     {THIS_SERIES.follows} and {THIS_SERIES.name}",
        f"  wire versions     {WIRE}",
        "migrations",
        *(
            f"  {entry.number:>4}  {entry.name}: {entry.kind}, at version {entry.version}"
            + (f"; irreversible. {entry.irreversible}" if entry.irreversible else "")
            for entry in MIGRATIONS
        ),
        "formats",
        *(f"  {entry.version:>4}  {entry.name}" for entry in FORMATS),
    ]
    print_line(json.dumps(facts) if as_json else "\n".join(lines))


def trial(config: ConfigOption = None, as_json: JsonFlag = False) -> None:
    """Test this binary on a snapshot of the node's data; exit 2 if it fails. Changes nothing and contacts no other
    node.

    The daemon can keep running. Run it as root or as the daemon's user.
    """
    with speed_up_imports():
        from dwd.base.version import VERSION
        from dwd.node.config.load import load

    settings = load(config, os.environ)
    verdict = _run_trial(settings)
    lines = [
        *map(str, verdict.faults),
        *(f"note: {note}" for note in verdict.notes),
        "tried " + ", ".join(f"{what}: {count}" for what, count in verdict.tried.items()),
        f"dwd {VERSION} {'cannot' if verdict.faults else 'can'} run on the data of {settings.node.name}",
    ]
    facts = {"faults": [fault.json_fields for fault in verdict.faults], "notes": verdict.notes, "tried": verdict.tried}
    print_line(json.dumps(facts) if as_json else "\n".join(lines))
    if verdict.faults:
        raise typer.Exit(Exit.USAGE)


def examine(config: ConfigOption = None, as_json: JsonFlag = False) -> None:
    """Check whether this binary can run this node; exit 2 if not. The upgrade pre-flight check uses this command.

    Runs `check-config` and then `trial` in one process.
    """
    with speed_up_imports():
        from dwd.base.releases import THIS, THIS_SERIES
        from dwd.node.config.load import load_with_faults
        from dwd.node.setup.check import find_config_faults
        from dwd.runtime.clock import SystemClock
        from dwd.runtime.os_files import OsFiles

    settings, _, refused = load_with_faults(config, os.environ)
    faults = refused or find_config_faults(settings, OsFiles(), clock=SystemClock()) or _run_trial(settings).faults
    series = {"series": THIS_SERIES.name, "follows": THIS_SERIES.follows, "version": THIS_SERIES.version}
    lines = [*map(str, faults), f"dwd {THIS} {'cannot' if faults else 'can'} run this node"]
    print_line(
        json.dumps({**series, "faults": [fault.json_fields for fault in faults]}) if as_json else "\n".join(lines)
    )
    if faults:
        raise typer.Exit(Exit.USAGE)


def _run_trial(settings: Settings) -> TrialResult:
    with speed_up_imports():
        from dwd.node.data_dir.ownership import become_owner
        from dwd.node.upgrade.trial import Trial
        from dwd.runtime.clock import SystemClock, SystemRng
        from dwd.runtime.observability import logs
        from dwd.runtime.os_files import OsFiles

    logs.configure(level=logs.Level.ERROR, node=settings.node.name, as_json=None)
    become_owner(settings.node.identity_dir)
    return Trial(settings, OsFiles(), SystemClock(), SystemRng()).run()


def migrate(
    config: ConfigOption = None,
    dry_run: Annotated[bool, typer.Option("--dry-run", help="Only list the former names.")] = False,
    as_json: JsonFlag = False,
) -> None:
    """Replace former names of sections and keys in the settings file. Safe to repeat."""
    with speed_up_imports():
        from dwd.node.config.load import load_with_former_names
        from dwd.node.config.settings_text import rename_keys_in_file

    former = load_with_former_names(config, os.environ)[1]
    renamed = {name.found: name.now for name in former if not name.found.isupper()}
    notes = [str(name.fault) for name in former if name.found not in renamed]
    if config and renamed and not dry_run:
        rename_keys_in_file(config.resolve(), renamed.items())
    lines = [f"{old} {'would become' if dry_run else 'is now'} {new}" for old, new in renamed.items()]
    text = "\n".join([*(lines or ["nothing to migrate"]), *(f"note: {note}" for note in notes)])
    print_line(json.dumps({"dry_run": dry_run, "renamed": renamed, "notes": notes}) if as_json else text)
