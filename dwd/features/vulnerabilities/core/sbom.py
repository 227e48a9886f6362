"""Writes a software bill of materials in CycloneDX 1.6. Importing this module is slow."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from datetime import UTC, datetime

from cyclonedx.contrib.license.factories import LicenseFactory
from cyclonedx.model import Property
from cyclonedx.model import component as cyclone
from cyclonedx.model.bom import Bom
from cyclonedx.output.json import JsonV1Dot6
from packageurl import PackageURL

from dwd.base.version import VERSION
from dwd.features.vulnerabilities.core.nvd import cpe_name
from dwd.features.vulnerabilities.core.values import Component


def sbom(components: Sequence[Component], *, now_unix_ms: int, gaps: Iterable[str] = ()) -> bytes:
    """`gaps` say what is missing from it. What no component needs stands as a dependency of dwd itself."""
    described = {one: _described(one) for one in components}
    root = cyclone.Component(name="dwd", version=VERSION, type=cyclone.ComponentType.APPLICATION, bom_ref="dwd")
    bom = Bom(components=described.values())
    bom.metadata.component = root
    bom.metadata.timestamp = datetime.fromtimestamp(now_unix_ms // 1000, UTC)
    bom.metadata.properties.update(Property(name="dwd:gap", value=gap) for gap in gaps)
    unneeded = dict(described)
    for one in components:
        needed = [other for other in components if other.subject in one.needs and _together(one, other)]
        bom.register_dependency(described[one], [described[other] for other in needed])
        for other in needed:
            unneeded.pop(other, None)
    bom.register_dependency(root, unneeded.values())
    return JsonV1Dot6(bom).output_as_string(indent=1).encode()


def _described(one: Component) -> cyclone.Component:
    purl = PackageURL(type="generic" if one.cpe else "pypi", name=one.name, version=one.version)
    return cyclone.Component(
        name=one.name,
        version=one.version,
        type=cyclone.ComponentType.LIBRARY,
        bom_ref=str(purl),
        purl=purl,
        cpe=cpe_name(one.cpe, one.version) if one.cpe else None,
        licenses=[LicenseFactory().make_from_string(one.licence)] if one.licence else (),
        properties=[Property(name="dwd:found-in", value=", ".join(one.places))],
    )


def _together(one: Component, other: Component) -> bool:
    return not set(one.places).isdisjoint(other.places)
