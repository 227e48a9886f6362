"""Lists what this process runs on: the Python packages that it can import, and the native libraries in and below them.

Hazard: a native library is listed only if it tells its version. Those inside grpcio and pyeclib do not.
"""

from __future__ import annotations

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
from dwd.features.vulnerabilities.core.values import PYPI, Component, merged, sanitized
from dwd.features.vulnerabilities.core.versions import normal

INSTALLED = "installed"
SYSTEM = "system"
OWN_NAME = "dwd"
"""It is not on the package index, so an advisory under this name would be about a stranger's package."""
PRODUCTS = {one.name: one.cpe for one in KNOWN}
"""The native libraries, and what NVD calls them."""


def installed(*, system: bool = True) -> tuple[Component, ...]:
    """Reads files for a moment. With `system`, the interpreter and the libraries that it is linked to are listed."""
    found = [package for one in metadata.distributions() if (package := _package(one)) and package.name != OWN_NAME]
    carriers = {one.name: one for one in found}
    for carrier, name, version in _carried():
        library = Component(name=name, version=version, cpe=PRODUCTS[name], places=(INSTALLED,))
        found += [library, *([replace(carriers[carrier], needs=(library.subject,))] if carrier in carriers else ())]
    if system:
        found += [
            Component(name=name, version=reported, cpe=PRODUCTS[name], places=(SYSTEM,)) for name, reported in _system()
        ]
    return merged(found)


def _package(distribution: metadata.Distribution) -> Component | None:
    """Returns None for the empty folder that an interrupted pip leaves."""
    reported = distribution.metadata
    name, version, licence = (
        sanitized((reported.get_all(key) or [""])[0]) for key in ("Name", "Version", "License-Expression")
    )
    needs = []
    for line in reported.get_all("Requires-Dist") or ():
        with suppress(InvalidRequirement):
            if "extra" not in line.partition(";")[2]:
                needs.append(f"{PYPI}/{canonicalize_name(Requirement(line).name)}")
    if not name:
        return None
    return Component(
        name=canonicalize_name(name), version=normal(version), places=(INSTALLED,), licence=licence, needs=tuple(needs)
    )


def _carried() -> Iterator[tuple[str, str, str]]:
    """Yields the package that carries each library, the library's name, and its version."""
    import apsw
    import zstandard
    from cryptography.hazmat.backends.openssl import backend
    from lxml import etree

    yield "apsw", "sqlite", apsw.sqlite_lib_version()
    yield "lxml", "libxml2", _dotted(etree.LIBXML_VERSION)
    yield "lxml", "libxslt", _dotted(etree.LIBXSLT_VERSION)
    yield "zstandard", "zstd", _dotted(zstandard.ZSTD_VERSION)
    yield from (("cryptography", "openssl", version) for version in _openssl(backend.openssl_version_text()))


def _system() -> Iterator[tuple[str, str]]:
    yield "python", platform.python_version().rstrip("+")
    yield "expat", _dotted(pyexpat.version_info)
    if "zlib-ng" not in zlib.ZLIB_RUNTIME_VERSION:
        yield "zlib", zlib.ZLIB_RUNTIME_VERSION
    yield from (("openssl", version) for version in _openssl(ssl.OPENSSL_VERSION))


def _openssl(text: str) -> list[str]:
    """Takes "OpenSSL 3.0.19 27 Jan 2026". A fork such as LibreSSL has other advisories, and is left out."""
    return text.split()[1:2] if text.startswith("OpenSSL ") else []


def _dotted(numbers: tuple[int, ...]) -> str:
    return ".".join(map(str, numbers))
