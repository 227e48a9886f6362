"""The commands `dwd pod`, which the Helm chart and upgrades run in pods."""

import asyncio
import os
from pathlib import Path
from typing import Annotated

import typer

from dwd.base.errors import DwError
from dwd.node.commands.common import ConfigOption, print_line
from dwd.runtime.importing import speed_up_imports

pod = typer.Typer(
    name="pod", help="Run the steps that the Helm chart needs in its pods: prepare, examine.", no_args_is_help=True
)


@pod.command()
def prepare(
    *,
    config: ConfigOption = None,
    cluster_name: Annotated[str, typer.Option(help="Cluster name.")] = "dwd",
    machine: Annotated[str, typer.Option(help="Kubernetes node that runs this pod.")] = "",
    zone_label: Annotated[str, typer.Option(help="Label of the Kubernetes node that contains its zone.")] = "",
    zone_file: Annotated[
        Path | None, typer.Option(help="Write the zone to this file for the daemon's container.")
    ] = None,
) -> None:
    """Create the cluster in the first pod, or join it in the others. Does not start the daemon. Safe to repeat."""
    with speed_up_imports():
        from dwd.features.upgrade.kubernetes.api import PodApi
        from dwd.node.config.load import load
        from dwd.node.metadata_copy.automatic_restore import restore_if_lost
        from dwd.node.setup.pod import Preparation, with_machine_zone
        from dwd.runtime.clock import SystemClock, SystemRng
        from dwd.runtime.os_files import OsFiles
        from dwd.runtime.private_files import write_private

    settings = load(config, os.environ)
    api = PodApi(settings.kubernetes.account_dir, os.environ)
    if machine and zone_label:
        settings = asyncio.run(with_machine_zone(settings, api, machine=machine, label=zone_label))
    if zone_file is not None:
        write_private(zone_file, settings.node.zone.encode())
    restore_if_lost(settings, OsFiles(), config)
    clock, rng = SystemClock(), SystemRng()
    asyncio.run(
        Preparation(settings=settings, api=api, cluster_name=cluster_name, clock=clock, rng=rng, say=print_line).run()
    )


@pod.command()
def examine(
    *,
    config: ConfigOption = None,
    report: Annotated[Path, typer.Option(help="File for the container's termination message.")],
) -> None:
    """Report this release to the upgrade, with any reasons why it cannot run in this pod."""
    from dwd.base.installation import Fitness
    from dwd.base.releases import THIS_SERIES
    from dwd.features.upgrade.kubernetes.core import release_check
    from dwd.node.config.load import load
    from dwd.node.setup.check import find_config_faults
    from dwd.runtime.clock import SystemClock
    from dwd.runtime.os_files import OsFiles
    from dwd.runtime.system_errors import translate_os_error

    try:
        faults = tuple(map(str, find_config_faults(load(config, os.environ), OsFiles(), clock=SystemClock())))
    except DwError as error:
        faults = (" ".join(error.message.split()),)
    print_line("\n".join(faults) or "the settings are valid")
    try:
        report.write_bytes(release_check.encode_check_report(Fitness(series=THIS_SERIES, faults=faults)))
    except OSError as error:
        raise translate_os_error(error, f"writing {report}") from error
