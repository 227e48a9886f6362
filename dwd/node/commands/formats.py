"""The commands about, trial, examine and migrate, which check this binary's compatibility and migrate data."""

from __future__ import annotations

import json
import os
from dataclasses import asdict
from typing import TYPE_CHECKING, Annotated

import typer

from dwd.base.exits import Exit, exit_code
from dwd.base.migrations import Scope
from dwd.node.commands.common import ConfigOption, JsonFlag, print_line
from dwd.runtime.importing import speed_up_imports

if TYPE_CHECKING:
    from dwd.features.upgrade.offline.migrator import Run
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
    dry_run: Annotated[
        bool,
        typer.Option(
            "--dry-run", help="Count and time the migrations on snapshots, including those that finalizing will run."
        ),
    ] = False,
    as_json: JsonFlag = False,
) -> None:
    """Migrate the settings file, device indexes and metrics archive to the cluster's active version.

    Migrates forward after finalizing, and backward after a rollback. Safe to repeat.

    The daemon migrates its own stores when it starts and stops. Only this command rewrites the settings file.
    """
    with speed_up_imports():
        from dwd.node.upgrade.migrate import migrate_node

    result = migrate_node(config, os.environ, dry_run=dry_run)
    lines = [_format_run(run, result.version, dry_run=dry_run) for run in result.runs] or ["nothing to migrate"]
    facts = {
        "version": result.version,
        "dry_run": dry_run,
        "runs": [_encode_run(run) for run in result.runs],
        "notes": result.notes,
        "applied": [asdict(row) for row in result.applied],
    }
    print_line(json.dumps(facts) if as_json else "\n".join([*lines, *(f"note: {note}" for note in result.notes)]))
    if error := next((run.error for run in result.runs if run.error), None):
        raise typer.Exit(exit_code(error))


def _format_run(run: Run, version: int, *, dry_run: bool) -> str:
    head = f"{run.migration} {run.direction} on {run.target}"
    if run.error is not None:
        return f"{head}: failed: {run.error}" + (f"\n  next: {run.error.hint}" if run.error.hint else "")
    waits = run.direction == "forward" and run.migration.version > version
    outcome = "waiting for `dwctl upgrade finalize`" if waits else "due" if dry_run else "done"
    unit = "lines" if Scope.CONFIGURATION in run.migration.scopes else "rows"
    return f"{head}: {outcome} ({unit}: {run.rows:,}; {run.seconds:.2f} s)"


def _encode_run(run: Run) -> dict[str, object]:
    error = run.error and {"code": run.error.code, "message": run.error.message, "hint": run.error.hint}
    return {
        "migration": asdict(run.migration),
        "direction": run.direction,
        "target": str(run.target),
        "rows": run.rows,
        "seconds": round(run.seconds, 3),
        "error": error,
    }
