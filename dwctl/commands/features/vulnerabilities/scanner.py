"""Runs vulnerability scans on this machine, without needing a cluster.

This module is imported only when a scan runs.
"""

import asyncio
import hashlib
import json
import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any

from dwctl.commands.features.vulnerabilities.findings import Row, findings_table
from dwctl.context import ClusterContext, state_home
from dwctl.credentials import now_unix_ms
from dwctl.files import convert_file_errors, write_atomically
from dwctl.forms import json_line
from dwctl.output import Output
from dwd.base.errors import Corrupt, InvalidArgument
from dwd.base.formats.advisories import Severity
from dwd.base.frozen import frozen
from dwd.base.json_form import from_json, to_json
from dwd.base.units import join_first_few
from dwd.features.vulnerabilities import inventory
from dwd.features.vulnerabilities.api.messages import decode_component
from dwd.features.vulnerabilities.core import reports
from dwd.features.vulnerabilities.core.ignores import Ignore
from dwd.features.vulnerabilities.core.locks import parse_pins
from dwd.features.vulnerabilities.core.matcher import evaluate_components
from dwd.features.vulnerabilities.core.values import AdvisorySet, Component, Scan, merge_components
from dwd.features.vulnerabilities.inputs import Offline, load_advisories, load_ignore_file, read_input_file
from dwd.features.vulnerabilities.online.lookup import Online
lazy from dwd.features.vulnerabilities.core.sbom import sbom
lazy from dwd.pb.admin.v1 import advisories_pb2 as pb


@frozen
class Target:
    """The software components to scan.

    `names` identifies the target, so that a scan can be compared with the previous scan of the same target. `gaps`
    lists the reasons why the list of components is incomplete.
    """

    names: tuple[str, ...]
    components: tuple[Component, ...]
    gaps: tuple[str, ...] = ()

    def __add__(self, other: Target) -> Target:
        components = merge_components(self.components + other.components)
        return Target(names=self.names + other.names, components=components, gaps=self.gaps + other.gaps)


@frozen
class ScanOptions:
    """The options for evaluating and reporting a scan."""

    fail_on: Severity
    ignores: Sequence[Ignore]
    against: Scan | None
    out: dict[Path, Callable[[Scan, Target], bytes]]


def load_scan_options(
    *, ignore: Path | None, against: Path | None, out: Sequence[Path], fail_on: Severity
) -> ScanOptions:
    """Loads and validates the options, so that mistakes surface before a long scan. Raises InvalidArgument."""
    return ScanOptions(
        fail_on=fail_on,
        ignores=load_ignore_file(ignore, now_unix_ms()),
        against=_load_report(against) if against else None,
        out={path: _choose_renderer(path) for path in out},
    )


def read_lock_file_target(locks: Sequence[Path]) -> Target:
    components = merge_components(
        component for lock in locks for component in parse_pins(read_input_file(lock), str(lock))
    )
    return Target(names=tuple(str(lock.resolve()) for lock in locks), components=components)


def read_local_target(*, system: bool) -> Target:
    return Target(
        names=(sys.prefix, *["system"] * system), components=inventory.list_installed_components(system=system)
    )


def build_cluster_target(inventory: pb.Inventory, cluster: ClusterContext | None) -> Target:
    name = str(cluster.path) if cluster else ""
    return Target(
        names=(name,), components=tuple(map(decode_component, inventory.components)), gaps=tuple(inventory.gaps)
    )


def scan(target: Target, source: Offline | Online, ordered: ScanOptions) -> Scan:
    """Scans the target, writes the reports, and saves the result for the next comparison. Raises InvalidArgument."""
    now, saved_path = now_unix_ms(), _get_last_scan_path(target)
    before = ordered.against
    with suppress(InvalidArgument):
        before = before or _load_report(saved_path)
    advisories = AdvisorySet(doubts=target.gaps) + asyncio.run(load_advisories(source, target.components, now))
    result = evaluate_components(
        target.components, advisories, now_unix_ms=now, fail_on=ordered.fail_on, ignores=ordered.ignores, before=before
    )
    for path, form in ordered.out.items():
        with convert_file_errors(path):
            write_atomically(path, form(result, target).decode() + "\n")
    with suppress(OSError):  # without a home there is no last scan to compare with
        saved_path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        write_atomically(saved_path, to_json(result).decode())
    return result


def print_scan_result(found: Scan, ordered: ScanOptions, sink: Output) -> None:
    document = _to_document(found)
    if sink.as_json or found.findings:
        sink.table(findings_table(_build_rows(found)), document)
    for line in _format_notes(found, ordered):
        sink.note(line)
    if not sink.as_json:
        sink.print_result(document, f"{found.verdict}: {reports.summarize_scan(found)}")


def _to_document(result: Scan) -> dict[str, Any]:
    document: dict[str, Any] = json.loads(to_json(result))
    return document


def _build_rows(result: Scan) -> Iterator[Row]:
    for item in result.findings:
        score, component = item.rating.score if item.rating else None, item.component
        yield Row(
            item.id, item.severity, score, str(component), item.fixed_in, item.state, component.places, item.summary
        )


def _format_notes(result: Scan, options: ScanOptions) -> Iterator[str]:
    yield from (f"source: {source}" for source in result.sources)
    yield from (f"{finding.id} is ignored {finding.ignored}" for finding in result.findings if finding.ignored)
    yield from result.notes
    locked = {part.name for part in result.components if not part.cpe and part.places != (inventory.INSTALLED,)}
    if drifted := [part for part in result.components if part.name in locked and part.places == (inventory.INSTALLED,)]:
        yield f"installed version differs from the lock file: {join_first_few(drifted)}"
    if new := [finding.id for finding in result.findings if finding.is_new]:
        yield f"new since the last scan: {join_first_few(new)}"
    if result.gone:
        yield f"no longer found since the last scan: {join_first_few(finding.id for finding in result.gone)}"
    yield from (f"incomplete scan: {reason}" for reason in result.doubts)
    if options.out:
        yield f"wrote {join_first_few(options.out)}"


def _choose_renderer(path: Path) -> Callable[[Scan, Target], bytes]:
    forms: dict[str, Callable[[Scan, Target], bytes]] = {
        ".cdx.json": _render_sbom,
        ".json": lambda result, _: json_line(_to_document(result)).encode(),
        ".sarif": lambda result, _: reports.render_sarif(result),
        ".html": lambda result, _: reports.render_scan_html(result),
    }
    for ending, form in forms.items():
        if path.name.lower().endswith(ending):
            return form
    raise InvalidArgument(
        "advisories.format", f"the report file name must end in one of {', '.join(forms)}", hint="rename the file"
    )


def _render_sbom(result: Scan, target: Target) -> bytes:
    return sbom(result.components, now_unix_ms=result.scanned_unix_ms, gaps=target.gaps)


def _load_report(path: Path) -> Scan:
    try:
        return from_json(Scan, read_input_file(path).encode())
    except Corrupt:
        hint = "pass a file written by `dwctl security scan --out NAME.json`"
        raise InvalidArgument("advisories.file", f"{path} is not a valid scan report", hint=hint) from None


def _get_last_scan_path(target: Target) -> Path:
    return state_home() / "scans" / f"{hashlib.sha256(repr(sorted(target.names)).encode()).hexdigest()[:32]}.json"
