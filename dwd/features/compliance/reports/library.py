"""Loads each compliance framework's catalog of controls from the YAML files in this package."""

from collections.abc import Iterator, Mapping
from functools import cache
from pathlib import Path
from typing import Any

from dwd.base.formats.compliance import CheckId, Framework
from dwd.features.compliance.reports.core.controls import Catalogue, Control, Evidence, Implementation, Library
from dwd.runtime.pinned_package import read_package_file


@cache
def load_control_library() -> Library:
    """Loads and caches the catalogs. The first call is slow, so make it off the event loop."""
    checks = {CheckId(name): Implementation(**_freeze_lists(row)) for name, row in _read("checks").items()}
    return Library(
        catalogues={framework: _load_catalog(framework, checks) for framework in Framework},
        checks=checks,
        evidence={name: Evidence(**row) for name, row in _read("evidence").items()},
    )


def _load_catalog(framework: Framework, checks: Mapping[CheckId, Implementation]) -> Catalogue:
    document = _read(framework)
    return Catalogue(
        framework=framework,
        standard=document["standard"],
        other_numbering=document["other_numbering"],
        controls=tuple(_parse_controls(document, checks)),
    )


def _parse_controls(document: Any, known: Mapping[CheckId, Implementation]) -> Iterator[Control]:
    for group in document["groups"]:
        inherited = {"group": group["title"], "applies": group.get("applies", document["applies"])}
        for row in group["controls"]:
            checks = [CheckId(name) for name in row.get("checks", ())]
            evidence = [*(name for check in checks for name in known[check].evidence), *row.get("evidence", ())]
            yield Control(
                **_freeze_lists(inherited | row | {"checks": checks, "evidence": list(dict.fromkeys(evidence))})
            )


def _freeze_lists(row: Mapping[str, Any]) -> dict[str, Any]:
    return {name: tuple(value) if isinstance(value, list) else value for name, value in row.items()}


def _read(name: str) -> Any:
    import yaml  # noqa: PLC0415 - a node that makes no report never loads it

    return yaml.safe_load(read_package_file(Path(__file__).with_name("catalogues") / f"{name}.yaml"))
