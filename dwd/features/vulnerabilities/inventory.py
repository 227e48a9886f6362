"""Lists this process's Python packages, the native libraries that they bundle, and the system libraries.

Hazard: a native library is listed only if it reports its version. Those inside grpcio and pyeclib do not.
"""

import platform
import pyexpat
import ssl
import zlib
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace
from importlib import metadata

from packaging.requirements import InvalidRequirement, Requirement
from packaging.utils import canonicalize_name

from dwd.features.vulnerabilities.core.products import KNOWN
from dwd.features.vulnerabilities.core.values import PYPI, Component, merge_components, sanitize_text
from dwd.features.vulnerabilities.core.versions import normalize_version

INSTALLED = "installed"
SYSTEM = "system"
OWN_NAME = "dwd"
"""The package name that is left out of the inventory.

dwd is not on the package index, so an advisory under this name would concern an unrelated package.
"""
PRODUCTS = {product.name: product.cpe for product in KNOWN}
"""Maps each native library's name to its product identifier (CPE) in NVD."""


def list_installed_components(*, system: bool = True) -> tuple[Component, ...]:
    """Lists the installed components, with blocking reads. `system` adds the interpreter and its libraries."""
    components = [
        package for dist in metadata.distributions() if (package := _read_package(dist)) and package.name != OWN_NAME
    ]
    carriers = {component.name: component for component in components}
    for carrier, name, version in _list_bundled_libraries():
        library = Component(name=name, version=version, cpe=PRODUCTS[name], places=(INSTALLED,))
        components += [
            library,
            *([replace(carriers[carrier], needs=(library.subject,))] if carrier in carriers else ()),
        ]
    if system:
        components += [
            Component(name=name, version=reported, cpe=PRODUCTS[name], places=(SYSTEM,))
            for name, reported in _list_system_libraries()
        ]
    return merge_components(components)


def _read_package(distribution: metadata.Distribution) -> Component | None:
    """Converts a distribution to a component. Returns None for an empty folder left by an interrupted pip."""
    reported = distribution.metadata
    name, version, licence = (
        sanitize_text((reported.get_all(key) or [""])[0]) for key in ("Name", "Version", "License-Expression")
    )
    needs = []
    for line in reported.get_all("Requires-Dist") or ():
        with suppress(InvalidRequirement):
            if "extra" not in line.partition(";")[2]:
                needs.append(f"{PYPI}/{canonicalize_name(Requirement(line).name)}")
    if not name:
        return None
    return Component(
        name=canonicalize_name(name),
        version=normalize_version(version),
        places=(INSTALLED,),
        licence=licence,
        needs=tuple(needs),
    )


def _list_bundled_libraries() -> Iterator[tuple[str, str, str]]:
    """Yields (package name, library name, library version) for each native library that a package bundles."""
    import apsw
    import zstandard
    from cryptography.hazmat.backends.openssl import backend
    from lxml import etree

    yield "apsw", "sqlite", apsw.sqlite_lib_version()
    yield "lxml", "libxml2", _format_version(etree.LIBXML_VERSION)
    yield "lxml", "libxslt", _format_version(etree.LIBXSLT_VERSION)
    yield "zstandard", "zstd", _format_version(zstandard.ZSTD_VERSION)
    yield from (
        ("cryptography", "openssl", version) for version in _parse_openssl_version(backend.openssl_version_text())
    )


def _list_system_libraries() -> Iterator[tuple[str, str]]:
    yield "python", platform.python_version().rstrip("+")
    yield "expat", _format_version(pyexpat.version_info)
    if "zlib-ng" not in zlib.ZLIB_RUNTIME_VERSION:
        yield "zlib", zlib.ZLIB_RUNTIME_VERSION
    yield from (("openssl", version) for version in _parse_openssl_version(ssl.OPENSSL_VERSION))


def _parse_openssl_version(text: str) -> list[str]:
    """Extracts the version from "OpenSSL 3.0.19 27 Jan 2026". Ignores forks, which have their own advisories."""
    return text.split()[1:2] if text.startswith("OpenSSL ") else []


def _format_version(numbers: tuple[int, ...]) -> str:
    return ".".join(map(str, numbers))
