"""Parses the pinned package versions of a pip lock file, as written by `make lock` or `pip freeze`."""

from packaging.requirements import InvalidRequirement, Requirement
from packaging.utils import canonicalize_name

from dwd.base.errors import InvalidArgument
from dwd.features.vulnerabilities.core.values import Component
from dwd.features.vulnerabilities.core.versions import normalize_version

_HINT = "use a file that pins every package to an exact version, such as the output of `pip freeze`"
_INCLUDING = ("-r", "-e", "--requirement", "--editable")


def parse_pins(text: str, name: str) -> list[Component]:
    """Returns the pinned packages, including those for other platforms.

    Raises InvalidArgument for an unpinned line. Skipping it would make that package seem free of vulnerabilities.
    """
    components = []
    for number, line in enumerate(text.splitlines(), start=1):
        line = line.partition("#")[0].partition(" --hash")[0].rstrip(" \\").strip()  # noqa: PLW2901
        if not line or (line.startswith("-") and not line.startswith(_INCLUDING)):
            continue
        if (pin := _parse_pin(line)) is None:
            raise InvalidArgument(
                "advisories.not_pinned", f"line {number} of {name} does not pin a version", hint=_HINT
            )
        components.append(Component(name=pin[0], version=pin[1], places=(f"{name}:{number}",)))
    if not components:
        raise InvalidArgument("advisories.not_pinned", f"{name} lists no packages", hint=_HINT)
    return components


def _parse_pin(line: str) -> tuple[str, str] | None:
    try:
        requirement = Requirement(line)
    except InvalidRequirement:
        return None
    exact = [
        spec.version for spec in requirement.specifier if spec.operator in {"==", "==="} and "*" not in spec.version
    ]
    return (canonicalize_name(requirement.name), normalize_version(exact[0])) if exact else None
