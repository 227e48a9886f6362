"""dwctl security scan: finds known vulnerabilities in this installation, in lock files, or on the nodes."""

from pathlib import Path
from typing import Annotated

import typer

from dwctl.commands.features.vulnerabilities.findings import exit_on_bad_verdict
from dwctl.output import Output
from dwctl.session import ContextOption, admin
from dwd.base.errors import InvalidArgument
from dwd.base.formats.advisories import DATABASE_DAYS_MAX, NVD_URL, OSV_URL, Severity
lazy from dwctl.commands.features.vulnerabilities import scanner
lazy from dwd.features.vulnerabilities.inputs import Offline
lazy from dwd.features.vulnerabilities.online.lookup import Online

app = typer.Typer()
NvdOption = Annotated[str, typer.Option("--nvd-url", metavar="URL", help="URL of an NVD API mirror.")]
NO_SOURCE = (
    "without Internet access, pass a signed database with --db FILE --public-key HEX; to build one, see "
    "`dwctl security advisories build --help`"
)


@app.command(
    epilog="Example: dwctl security scan --lock requirements.lock --out scan.sarif; dwctl security scan --nodes"
)
def scan(
    sink: Output,
    lock: Annotated[
        list[Path] | None, typer.Option(metavar="FILE", help="Also scan this lock file; repeatable.")
    ] = None,
    installed: Annotated[bool, typer.Option(help="Scan dwctl's installed packages and their libraries.")] = True,
    system: Annotated[bool, typer.Option(help="With --installed, also scan Python and its libraries.")] = True,
    nodes: Annotated[bool, typer.Option("--nodes", help="Scan the software on the cluster's nodes instead.")] = False,
    db: Annotated[
        Path | None, typer.Option(envvar="DWCTL_ADVISORIES", help="Use this signed database instead of online sources.")
    ] = None,
    public_key: Annotated[
        str, typer.Option(envvar="DWCTL_ADVISORIES_KEY", metavar="HEX", help="The public key of the database's signer.")
    ] = "",
    max_age: Annotated[
        int, typer.Option(min=0, metavar="DAYS", help="Treat a database older than this as stale.")
    ] = DATABASE_DAYS_MAX,
    pip_audit: Annotated[
        str, typer.Option(metavar="PROGRAM", help="The program that queries OSV when no database is used.")
    ] = "pip-audit",
    osv_url: Annotated[str, typer.Option(metavar="URL", help="URL of an OSV API mirror.")] = OSV_URL,
    nvd_url: NvdOption = NVD_URL,
    fail_on: Annotated[
        Severity, typer.Option(help="Fail on findings of this severity or higher. Unrated findings count as high.")
    ] = Severity.HIGH,
    ignore: Annotated[Path | None, typer.Option(help="A file of findings to ignore, with reasons and dates.")] = None,
    against: Annotated[Path | None, typer.Option(help="Compare with this .json report, not the last scan.")] = None,
    out: Annotated[
        list[Path] | None,
        typer.Option(metavar="FILE", help="Write a .json, .sarif or .html report, or a .cdx.json SBOM; repeatable."),
    ] = None,
    context: ContextOption = None,
) -> None:
    """Scan dependencies for known vulnerabilities. Exits 1 on a failing finding, or 5 if the result is unknown."""
    locks = lock or []
    if not (nodes or installed or locks):
        raise InvalidArgument("advisories.nothing", "nothing to scan", hint="pass --lock FILE or --nodes")
    options = scanner.load_scan_options(ignore=ignore, against=against, out=out or [], fail_on=fail_on)
    target = scanner.read_lock_file_target(locks)
    if nodes:
        with admin(context) as client:
            inventory = client.ask(client.advisories.GetInventory, client.advisories_pb.GetInventoryRequest())
        target += scanner.build_cluster_target(inventory, client.cluster)
    elif installed:
        target += scanner.read_local_target(system=system)
    offline = Offline(path=db, public_key=public_key, days_max=max_age) if db else None
    with sink.report_steps() as step:
        if not offline:
            step("querying OSV, the package index and NVD, which may take minutes")
        report = scanner.scan(target, offline or Online(pip_audit=pip_audit, osv_url=osv_url, nvd_url=nvd_url), options)
    scanner.print_scan_result(report, options, sink)
    if not offline and len(report.doubts) > len(target.gaps):
        sink.note(f"next: {NO_SOURCE}")
    exit_on_bad_verdict([report.verdict])
