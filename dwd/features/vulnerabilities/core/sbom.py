"""Writes a software bill of materials in CycloneDX 1.6. Importing this module is slow."""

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
    """Renders the bill of materials as JSON. `gaps` describes what is missing from `components`.

    A component that no other component requires is listed as a direct dependency of dwd.
    """
    described = {component: _convert_component(component) for component in components}
    root = cyclone.Component(name="dwd", version=VERSION, type=cyclone.ComponentType.APPLICATION, bom_ref="dwd")
    bom = Bom(components=described.values())
    bom.metadata.component = root
    bom.metadata.timestamp = datetime.fromtimestamp(now_unix_ms // 1000, UTC)
    bom.metadata.properties.update(Property(name="dwd:gap", value=gap) for gap in gaps)
    unneeded = dict(described)
    for component in components:
        needed = [
            dependency
            for dependency in components
            if dependency.subject in component.needs and _share_location(component, dependency)
        ]
        bom.register_dependency(described[component], [described[dependency] for dependency in needed])
        for dependency in needed:
            unneeded.pop(dependency, None)
    bom.register_dependency(root, unneeded.values())
    return JsonV1Dot6(bom).output_as_string(indent=1).encode()


def _convert_component(component: Component) -> cyclone.Component:
    purl = PackageURL(type="generic" if component.cpe else "pypi", name=component.name, version=component.version)
    return cyclone.Component(
        name=component.name,
        version=component.version,
        type=cyclone.ComponentType.LIBRARY,
        bom_ref=str(purl),
        purl=purl,
        cpe=cpe_name(component.cpe, component.version) if component.cpe else None,
        licenses=[LicenseFactory().make_from_string(component.licence)] if component.licence else (),
        properties=[Property(name="dwd:found-in", value=", ".join(component.places))],
    )


def _share_location(first: Component, second: Component) -> bool:
    return not set(first.places).isdisjoint(second.places)
