"""Runs scans on this machine, where no cluster is needed. It is imported only when a scan runs."""

from __future__ import annotations

import asyncio
import hashlib
import json
import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Any

from dwctl.commands.features.vulnerabilities.findings import Row, findings_table
from dwctl.context import ClusterContext, state_home
from dwctl.credentials import now_unix_ms
from dwctl.files import blaming, write_whole
from dwctl.forms import json_line
from dwctl.output import Output
from dwd.base.errors import Corrupt, InvalidArgument
from dwd.base.formats.advisories import Severity
from dwd.base.frozen import frozen
from dwd.base.json_form import from_json, to_json
from dwd.base.units import first_few
from dwd.features.vulnerabilities import inventory
from dwd.features.vulnerabilities.api.messages import component_of
from dwd.features.vulnerabilities.core import reports
from dwd.features.vulnerabilities.core.ignores import Ignore
from dwd.features.vulnerabilities.core.locks import pins
from dwd.features.vulnerabilities.core.matcher import evaluate
from dwd.features.vulnerabilities.core.values import AdvisorySet, Component, Scan, merged
from dwd.features.vulnerabilities.inputs import Offline, ignores_of, load_advisories, text_of
from dwd.features.vulnerabilities.online.lookup import Online

if TYPE_CHECKING:
    from dwd.pb.admin.v1 import advisories_pb2 as pb


@frozen
class Target:
    """What is scanned. Scans with the same `names` are compared with each other."""

    names: tuple[str, ...]
    components: tuple[Component, ...]
    gaps: tuple[str, ...] = ()

    def __add__(self, other: Target) -> Target:
        components = merged(self.components + other.components)
        return Target(names=self.names + other.names, components=components, gaps=self.gaps + other.gaps)


@frozen
class ScanOptions:
    """The options for evaluating and reporting a scan."""

    fail_on: Severity
    ignores: Sequence[Ignore]
    against: Scan | None
    out: dict[Path, Callable[[Scan, Target], bytes]]


def scan_options(*, ignore: Path | None, against: Path | None, out: Sequence[Path], fail_on: Severity) -> ScanOptions:
    """Reads all that may be wrong before a long scan begins. Raises InvalidArgument."""
    return ScanOptions(
        fail_on=fail_on,
        ignores=ignores_of(ignore, now_unix_ms()),
        against=_report(against) if against else None,
        out={path: _form(path) for path in out},
    )


def pinned(locks: Sequence[Path]) -> Target:
    found = merged(one for lock in locks for one in pins(text_of(lock), str(lock)))
    return Target(names=tuple(str(lock.resolve()) for lock in locks), components=found)


def of_this_machine(*, system: bool) -> Target:
    return Target(names=(sys.prefix, *["system"] * system), components=inventory.installed(system=system))


def of_nodes(inventory: pb.Inventory, cluster: ClusterContext | None) -> Target:
    name = str(cluster.path) if cluster else ""
    return Target(names=(name,), components=tuple(map(component_of, inventory.components)), gaps=tuple(inventory.gaps))


def scan(target: Target, source: Offline | Online, ordered: ScanOptions) -> Scan:
    """Scans, writes the reports, and keeps the scan for the next one. Raises InvalidArgument."""
    now, kept_at = now_unix_ms(), _kept_at(target)
    before = ordered.against
    with suppress(InvalidArgument):
        before = before or _report(kept_at)
    known = AdvisorySet(doubts=target.gaps) + asyncio.run(load_advisories(source, target.components, now))
    found = evaluate(
        target.components, known, now_unix_ms=now, fail_on=ordered.fail_on, ignores=ordered.ignores, before=before
    )
    for path, form in ordered.out.items():
        with blaming(path):
            write_whole(path, form(found, target).decode() + "\n")
    with suppress(OSError):  # without a home there is no last scan to compare with
        kept_at.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        write_whole(kept_at, to_json(found).decode())
    return found


def show(found: Scan, ordered: ScanOptions, sink: Output) -> None:
    document = _document(found)
    if sink.as_json or found.findings:
        sink.table(findings_table(_rows(found)), document)
    for line in _remarks(found, ordered):
        sink.note(line)
    if not sink.as_json:
        sink.value(document, f"{found.verdict}: {reports.summary(found)}")


def _document(found: Scan) -> dict[str, Any]:
    document: dict[str, Any] = json.loads(to_json(found))
    return document


def _rows(found: Scan) -> Iterator[Row]:
    for one in found.findings:
        score, component = one.rating.score if one.rating else None, one.component
        yield Row(one.id, one.severity, score, str(component), one.fixed_in, one.state, component.places, one.summary)


def _remarks(found: Scan, ordered: ScanOptions) -> Iterator[str]:
    yield from (f"source: {one}" for one in found.sources)
    yield from (f"{one.id} is ignored {one.ignored}" for one in found.findings if one.ignored)
    yield from found.notes
    locked = {one.name for one in found.components if not one.cpe and one.places != (inventory.INSTALLED,)}
    if other := [one for one in found.components if one.name in locked and one.places == (inventory.INSTALLED,)]:
        yield f"installed version differs from the lock file: {first_few(other)}"
    if new := [one.id for one in found.findings if one.is_new]:
        yield f"new since the last scan: {first_few(new)}"
    if found.gone:
        yield f"no longer found since the last scan: {first_few(one.id for one in found.gone)}"
    yield from (f"incomplete scan: {one}" for one in found.doubts)
    if ordered.out:
        yield f"wrote {first_few(ordered.out)}"


def _form(path: Path) -> Callable[[Scan, Target], bytes]:
    forms: dict[str, Callable[[Scan, Target], bytes]] = {
        ".cdx.json": _sbom,
        ".json": lambda found, _: json_line(_document(found)).encode(),
        ".sarif": lambda found, _: reports.sarif(found),
        ".html": lambda found, _: reports.html(found),
    }
    for ending, form in forms.items():
        if path.name.lower().endswith(ending):
            return form
    raise InvalidArgument(
        "advisories.format", f"the report file name must end in one of {', '.join(forms)}", hint="rename the file"
    )


def _sbom(found: Scan, target: Target) -> bytes:
    from dwd.features.vulnerabilities.core.sbom import sbom

    return sbom(found.components, now_unix_ms=found.scanned_unix_ms, gaps=target.gaps)


def _report(path: Path) -> Scan:
    try:
        return from_json(Scan, text_of(path).encode())
    except Corrupt:
        hint = "pass a file written by `dwctl security scan --out NAME.json`"
        raise InvalidArgument("advisories.file", f"{path} is not a valid scan report", hint=hint) from None


def _kept_at(target: Target) -> Path:
    return state_home() / "scans" / f"{hashlib.sha256(repr(sorted(target.names)).encode()).hexdigest()[:32]}.json"
