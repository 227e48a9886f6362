"""Runs the daemon with fault injection or recording of unsynced writes, for test clusters and drills.

    python -m dwd.testing.daemon run --config FILE [--faults RULES] [--hurry-alerts]
                                     [--record-unsynced DIR [--ignore-syncs PATH]]

In all other respects it is the ordinary node (`dwd.node`). Fault injection is refused unless the node listens only on
loopback addresses (`dwd.testing.faults`). After killing the daemon, a test simulates a power loss by undoing the
recorded writes with `dwd.runtime.undo_log`.
"""

import os
import sys
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Annotated

import typer

from dwd.features.alerting.rules.table import RuleSource
from dwd.node.cli import main
from dwd.node.commands.common import ConfigOption
from dwd.node.processes.build import bind_to_daemon
from dwd.runtime.importing import speed_up_imports

app = typer.Typer(add_completion=False, pretty_exceptions_enable=False, no_args_is_help=True)


@app.callback()
def options() -> None:
    """The daemon of a dwd storage cluster on parts that fail. Never for data that anybody needs."""


@app.command()
def run(
    config: ConfigOption = None,
    record_unsynced: Annotated[
        Path | None, typer.Option(help="Remember here how to take back what was not synced.")
    ] = None,
    ignore_syncs: Annotated[
        list[Path] | None, typer.Option(help="With --record-unsynced: a directory whose syncs do nothing.")
    ] = None,
    faults: Annotated[Path | None, typer.Option(help="On loopback only: rules of faults to inject.")] = None,
    hurry_alerts: Annotated[bool, typer.Option(help="Cut the waits and windows of the alert rules short.")] = False,
) -> None:
    """Run the daemon in the foreground until SIGTERM or SIGINT."""
    with speed_up_imports():
        from dwd.node.config.load import load
        from dwd.node.main import run_daemon
        from dwd.node.ports import Ports
        from dwd.testing.fast_rules import fast_rules
        from dwd.testing.ports import faulty_ports, recording_disk

    settings = load(config, os.environ)
    ports = Ports()
    if record_unsynced is not None:
        ports = Ports(disk=recording_disk(settings, record_unsynced, ignoring=ignore_syncs or ()))
    if faults is not None:
        ports = faulty_ports(settings, faults, ports.disk)
    if hurry_alerts:
        ports = replace(ports, alert_rules=RuleSource(fast_rules))
    given = {"--config": config, "--faults": faults, "--record-unsynced": record_unsynced}
    passed = [*given.items(), *(("--ignore-syncs", directory) for directory in ignore_syncs or ())]
    flags = [f"{name}={path}" for name, path in passed if path is not None]
    device_module, shard_module = (("dwd.testing.daemon", command, *flags) for command in ("device", "shard_processes"))
    sys.exit(run_daemon(settings, replace(ports, device_module=device_module, shard_module=shard_module)))


@app.command(hidden=True)
def device(
    build: str,
    descriptor: int,
    config: ConfigOption = None,
    record_unsynced: Path | None = None,
    ignore_syncs: list[Path] | None = None,
    faults: Path | None = None,
) -> None:
    """Run the process of a device with the same faults. The daemon starts it."""
    bind_to_daemon(build)
    with speed_up_imports():
        from dwd.node.config.load import load
        from dwd.node.device_processes.process import run_process
        from dwd.testing.ports import device_ports

    run_process(
        descriptor, partial(device_ports, load(config, os.environ), faults, record_unsynced, ignore_syncs or ())
    )


@app.command("shard_processes", hidden=True)
def run_shard_process(
    build: str,
    descriptor: int,
    config: ConfigOption = None,
    record_unsynced: Path | None = None,
    ignore_syncs: list[Path] | None = None,
    faults: Path | None = None,
) -> None:
    """Run a shard process with the same faults. The daemon starts it."""
    bind_to_daemon(build)
    with speed_up_imports():
        from dwd.node.config.load import load
        from dwd.node.shard_processes.process import run_process
        from dwd.testing.ports import open_shard_server

    settings = load(config, os.environ)
    run_process(descriptor, partial(open_shard_server, settings, faults, record_unsynced, ignore_syncs or ()))


if __name__ == "__main__":
    main(app)
