"""The `dwd slot` commands, which install releases side by side and run the active release under a supervisor."""

import asyncio
import json
import os
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from dwd.base.escaping import quote_for_shell
from dwd.node.commands.common import ConfigOption, JsonFlag, print_line, seconds_option
from dwd.runtime.importing import speed_up_imports

if TYPE_CHECKING:
    from dwd.features.upgrade.slots.installer import InstallResult
    from dwd.features.upgrade.slots.link import ActiveLink

SLOTS = Path("/opt/dwd/slots")

app = typer.Typer(name="slot", help="Install releases side by side, and switch between them.", no_args_is_help=True)
SlotsOption = Annotated[Path, typer.Option("--slots", help="Slots directory.")]
ReleaseArgument = Annotated[str, typer.Argument(help="Release number, like 1.4.0.")]


@app.command(epilog="Example: dwd slot keygen release.key")
def keygen(
    file: Annotated[Path, typer.Argument(help="File to write the private key to.")], as_json: JsonFlag = False
) -> None:
    """Create a key for signing release artifacts. The public key is written to FILE.pub."""
    from dwd.net.keys.signing_keys import write_signing_key
    from dwd.runtime.private_files import write_private

    key, public = write_signing_key(file), Path(f"{file}.pub")
    write_private(public, f"{key}\n".encode(), mode=0o644)
    message = f"keep {file} secret\nnext, on every node: dwd slot trust {public.name}"
    print_line(json.dumps({"public_key": key, "file": str(public)}) if as_json else message)


@app.command(epilog="Example: dwd slot pack wheels --key release.key --out dwd-1.4.0.slot")
def pack(
    wheels: Annotated[
        list[Path], typer.Argument(help="Wheels of dwd and its dependencies, or directories that contain them.")
    ],
    key: Annotated[Path, typer.Option(help="Private key to sign with.")],
    out: Annotated[Path, typer.Option("--out", "-o", help="Artifact file to write.")],
    as_json: JsonFlag = False,
) -> None:
    """Pack a release and its libraries into one signed file."""
    from dwd.base.units import counted
    from dwd.features.upgrade.slots import artefact
    from dwd.net.keys.signing_keys import read_signing_key

    manifest = artefact.pack(wheels, out, read_signing_key(key, keygen="dwd slot keygen").sign)
    facts = {"release": manifest.release, "wheels": len(manifest.wheels), "file": str(out)}
    summary = f"{out} contains {manifest.release} in {counted(len(manifest.wheels), 'wheel')}"
    print_line(
        json.dumps(facts)
        if as_json
        else f"{summary}\nnext, on every node: dwd slot install {quote_for_shell(out.name)}"
    )


@app.command(epilog="Example: dwd slot trust release.key.pub")
def trust(
    file: Annotated[Path, typer.Argument(help="Public key from `dwd slot keygen`.")],
    slots: SlotsOption = SLOTS,
    as_json: JsonFlag = False,
) -> None:
    """Trust artifacts signed with this key on this machine. Run it as root."""
    from dwd.features.upgrade.slots.release_directory import ReleaseDirectory

    changed = ReleaseDirectory(slots).add_trusted_key(file)
    message = f"{file.stem} is {'now' if changed else 'already'} trusted"
    print_line(json.dumps({"key": file.stem, "changed": changed}) if as_json else message)


@app.command(epilog="Example: dwd slot install dwd-1.4.0.slot")
def install(
    artefact: Annotated[Path, typer.Argument(help="Artifact from `dwd slot pack`, signed with a trusted key.")],
    slots: SlotsOption = SLOTS,
    libraries: Annotated[
        Path | None, typer.Option(help="Use this environment for missing dependencies. They are not signed.")
    ] = None,
    as_json: JsonFlag = False,
) -> None:
    """Install a release alongside the others. Run it as root. Does not start the release. Safe to repeat."""
    from dwd.features.upgrade.slots import installer
    from dwd.features.upgrade.slots.release_directory import ReleaseDirectory

    def report(step: str) -> None:
        if not as_json:
            with suppress(OSError):  # a closed terminal or pipe must not undo the installation
                typer.echo(step, err=True)

    done = installer.install(ReleaseDirectory(slots), artefact, libraries=libraries, report=report)
    _print_installed(done, as_json=as_json)


@app.command(epilog="Example: dwd slot adopt /opt/dwd")
def adopt(
    environment: Annotated[Path, typer.Argument(help="Virtual environment in which dwd is installed.")],
    slots: SlotsOption = SLOTS,
    as_json: JsonFlag = False,
) -> None:
    """Link an existing installation as a slot. Run it as root."""
    from dwd.features.upgrade.slots import installer
    from dwd.features.upgrade.slots.release_directory import ReleaseDirectory

    _print_installed(installer.link_environment(ReleaseDirectory(slots), environment), as_json=as_json)


def _print_installed(result: InstallResult, *, as_json: bool) -> None:
    facts = {"release": str(result.slot.release), "path": str(result.slot.path), "changed": result.changed}
    message = f"{result.slot.release} is {'now' if result.changed else 'already'} in {result.slot.path}"
    print_line(json.dumps(facts) if as_json else message)


@app.command("list", epilog="Example: dwd slot list --config /etc/dwd/dwd.toml")
def list_slots(config: ConfigOption = None, slots: SlotsOption = SLOTS, as_json: JsonFlag = False) -> None:
    """List the installed releases, and show the active release and its status."""
    from dwd.features.upgrade.slots.release_directory import ReleaseDirectory
    from dwd.node.config.load import load_supervisor_settings
    from dwd.node.upgrade.slot_listing import read_slot_listing

    listing = read_slot_listing(load_supervisor_settings(config, os.environ), ReleaseDirectory(slots))
    print_line(json.dumps(listing.document()) if as_json else listing.text())


@app.command(epilog="Example: dwd slot activate 1.4.0 --config /etc/dwd/dwd.toml")
def activate(
    release: ReleaseArgument,
    config: ConfigOption = None,
    slots: SlotsOption = SLOTS,
    force: Annotated[
        bool, typer.Option("--force", help="Skip the check that the release can run on this node.")
    ] = False,
    as_json: JsonFlag = False,
) -> None:
    """Switch this node to a release, and wait until it is ready. Run it as root or as the daemon's user.

    This command does not check the other nodes. Use `dwctl upgrade start` to switch a whole cluster safely.
    """
    from dwd.base.releases import Release
    from dwd.features.upgrade.slots.release_directory import ReleaseDirectory
    from dwd.node.config.load import load_supervisor_settings
    from dwd.node.data_dir.ownership import become_owner
    from dwd.node.upgrade import activation
    from dwd.runtime.clock import SystemClock

    wanted, settings = Release.parse(release), load_supervisor_settings(config, os.environ)
    become_owner(settings.node.identity_dir)
    report = (lambda _: None) if as_json else print_line
    serves = asyncio.run(
        activation.activate(
            settings, config, ReleaseDirectory(slots), wanted, force=force, clock=SystemClock(), report=report
        )
    )
    text = f"{wanted} is running" if serves else f"{wanted} is active, but no supervisor is running\nnext: dwd slot run"
    print_line(json.dumps({"active": str(wanted), "serves": serves}) if as_json else text)


@app.command(epilog="Example: dwd slot remove 1.1.0 --config /etc/dwd/dwd.toml")
def remove(
    release: ReleaseArgument,
    config: ConfigOption = None,
    slots: SlotsOption = SLOTS,
    force: Annotated[
        bool, typer.Option("--force", help="Remove the release even if it is the rollback target.")
    ] = False,
    as_json: JsonFlag = False,
) -> None:
    """Remove a release that is neither active nor in use. Run it as root."""
    from dwd.base.releases import Release
    from dwd.features.upgrade.slots import cleanup

    wanted, link = Release.parse(release), _open_active_link(config, slots)
    cleanup.remove(link.release_dir, link.read(), wanted, force=force)
    print_line(json.dumps({"removed": [str(wanted)]}) if as_json else f"removed {wanted}")


@app.command(epilog="Example: dwd slot prune --config /etc/dwd/dwd.toml")
def prune(config: ConfigOption = None, slots: SlotsOption = SLOTS, as_json: JsonFlag = False) -> None:
    """Remove releases older than both the active release and the rollback target. Run it as root."""
    from dwd.features.upgrade.slots import cleanup

    link = _open_active_link(config, slots)
    done = cleanup.prune(link.release_dir, link.read())
    removed, kept = list(map(str, done.removed)), {str(release): why for release, why in done.kept.items()}
    lines = [f"removed {', '.join(removed) or 'nothing'}", *(f"kept {name}: {why}" for name, why in kept.items())]
    print_line(json.dumps({"removed": removed, "kept": kept}) if as_json else "\n".join(lines))


def _open_active_link(config: Path | None, slots: Path) -> ActiveLink:
    from dwd.features.upgrade.slots.link import ActiveLink
    from dwd.features.upgrade.slots.release_directory import ReleaseDirectory
    from dwd.node.config.load import load_supervisor_settings
    from dwd.node.data_dir.paths import paths_of

    return ActiveLink(paths_of(load_supervisor_settings(config, os.environ)).slot, ReleaseDirectory(slots))


@app.command(epilog="Example: dwd slot run --config /etc/dwd/dwd.toml")
def run(
    config: ConfigOption = None,
    slots: SlotsOption = SLOTS,
    initial: Annotated[
        str, typer.Option(help="Release to run if none is active yet; default: the only one installed.")
    ] = "",
    ready_seconds: Annotated[float, seconds_option(1, "Time within which a new release must become ready.")] = 300,
    probation_seconds: Annotated[
        float,
        seconds_option(0, "Probation time of a new release. Three crashes within this time roll back the switch."),
    ] = 600,
    stop_seconds: Annotated[float, seconds_option(1, "Time to wait for the daemon to stop before killing it.")] = 75,
) -> None:
    """Run the active release until SIGTERM or SIGINT. Restarts it if it exits, and switches releases when the cluster
    requests it.
    """
    with speed_up_imports():
        from dwd.base.releases import Release
        from dwd.features.upgrade.slots.release_directory import ReleaseDirectory
        from dwd.features.upgrade.slots.supervisor import Timeouts
        from dwd.node.config.load import load_supervisor_settings
        from dwd.node.upgrade.supervision import configure_log, restore_lost_directories, supervise
        from dwd.runtime.clock import SystemClock
        from dwd.runtime.notify import create_notifier

    settings = load_supervisor_settings(config, os.environ)
    configure_log(settings)
    restore_lost_directories(settings, config)
    supervising = supervise(
        settings,
        config,
        ReleaseDirectory(slots),
        initial=Release.parse(initial) if initial else None,
        patience=Timeouts(ready_seconds=ready_seconds, probation_seconds=probation_seconds, stop_seconds=stop_seconds),
        notifier=create_notifier(os.environ),
        clock=SystemClock(),
    )
    asyncio.run(supervising)
