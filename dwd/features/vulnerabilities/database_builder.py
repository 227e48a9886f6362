"""Builds and signs the database of vulnerability advisories that offline scans use.

Its sources are a dump of OSV (Open Source Vulnerabilities) and the National Vulnerability Database (NVD).
"""

import asyncio
import zipfile
import zlib
from collections.abc import Iterator
from pathlib import Path

import yaml

from dwd.base.errors import Corrupt, InvalidArgument, Unavailable
from dwd.base.formats.advisories import OSV_DUMP_URL
from dwd.base.frozen import frozen
from dwd.base.parse_limits import count_values
from dwd.base.units import MIB
from dwd.base.user_files import decode
from dwd.base.zip_files import open_zip
from dwd.features.vulnerabilities.core import database
from dwd.features.vulnerabilities.core.external import parse_document
from dwd.features.vulnerabilities.core.osv import OsvRecord
from dwd.features.vulnerabilities.core.values import Advisory, sanitize_text
from dwd.features.vulnerabilities.inventory import PRODUCTS
from dwd.features.vulnerabilities.online.nvd import Nvd
from dwd.net.keys.signing_keys import read_signing_key, write_signing_key
from dwd.runtime import portable
from dwd.runtime.private_files import write_private

RECORD_BYTES_MAX = 4 * MIB
RECORD_VALUES_MAX = 200_000
DIRECTORY_BYTES_MAX = 64 * MIB
DEPTH_MAX = 64
RECORDS_MAX = 500_000
_SUFFIXES = (".json", ".yaml")


@frozen
class Built:
    count: int
    as_of_unix_ms: int
    public_key: str


def write_key(path: Path) -> str:
    """Writes a key that `build` can sign with, and returns its public key. Raises AlreadyExists, StorageFailed."""
    return write_signing_key(path, code="advisories.key_exists")


async def build(dump: Path, out: Path, *, key_file: Path, nvd: Nvd | None, now_unix_ms: int) -> Built:
    """Builds a signed database from an OSV dump and, optionally, NVD.

    Replaces `out` only once the database is complete. Raises InvalidArgument, Unavailable, StorageFailed.
    """
    key = read_signing_key(key_file, keygen="dwctl security advisories keygen")
    advisories, as_of_unix_ms = await asyncio.to_thread(_read_dump, dump, now_unix_ms)
    products = list(PRODUCTS.values()) if nvd else []
    try:
        advisories += await nvd.fetch_product_advisories(products) if nvd else ()
    except (Unavailable, Corrupt) as error:
        hint = "retry, or pass --no-nvd (scans then report native libraries as unknown)"
        raise Unavailable("advisories.unreachable", f"NVD query failed: {error.message}", hint=hint) from None
    content = database.encode(advisories, as_of_unix_ms=as_of_unix_ms, products=products, sign=key.sign)
    write_private(out, content, mode=0o644)
    public = key.public_key().public_bytes_raw().hex()
    return Built(count=len(advisories), as_of_unix_ms=as_of_unix_ms, public_key=public)


def _read_dump(dump: Path, now_unix_ms: int) -> tuple[list[Advisory], int]:
    """Reads an OSV dump, and returns its advisories and the time of its latest change.

    A record that cannot be read fails the whole dump, because that record might affect dwd.
    """
    advisories: list[Advisory] = []
    newest = 0
    try:
        for number, (name, content) in enumerate(_iter_record_files(dump)):
            if len(content) > RECORD_BYTES_MAX or count_values(content) > RECORD_VALUES_MAX or number >= RECORDS_MAX:
                raise _make_dump_error(dump, f"the size limit was exceeded at {sanitize_text(name)}")
            text = decode(content)
            record = parse_document(
                OsvRecord, text.encode() if name.endswith(".json") else _parse_yaml(text), sanitize_text(name)
            )
            advisories += record.advisories()
            if (modified := int(record.modified.timestamp() * 1000)) <= now_unix_ms:
                newest = max(newest, modified)
    except Corrupt as error:
        raise _make_dump_error(dump, error.message) from None
    except (OSError, EOFError, RuntimeError, zipfile.BadZipFile, zlib.error, yaml.YAMLError) as error:
        raise _make_dump_error(dump, sanitize_text(str(error))) from None
    if not advisories:
        raise _make_dump_error(dump, "it contains no advisories for Python packages")
    return advisories, newest


def _iter_record_files(dump: Path) -> Iterator[tuple[str, bytes]]:
    """Yields the name and content of each record file in the dump, which is a directory or a ZIP archive."""
    if portable.is_dir(dump):
        for path in sorted(dump.rglob("*")):
            if path.suffix in _SUFFIXES and not any(part.startswith(".") for part in path.relative_to(dump).parts):
                with path.open("rb") as file:
                    yield path.name, file.read(RECORD_BYTES_MAX + 1)
        return
    with open_zip(dump, directory_bytes_max=DIRECTORY_BYTES_MAX) as archive:
        for name in archive.namelist():
            if name.endswith(_SUFFIXES):
                with archive.open(name) as member:
                    yield name, member.read(RECORD_BYTES_MAX + 1)


def _parse_yaml(content: str) -> object:
    """Parses YAML with all values as strings, because as a number the version 1.10 would become 1.1."""
    values, sizes, opened = 0, dict[str | None, int](), list[tuple[str | None, int]]()
    for event in yaml.parse(content, yaml.CBaseLoader):  # the loader recurses in C, where nothing checks the stack
        values += sizes.get(event.anchor, 1) if isinstance(event, yaml.AliasEvent) else 1
        if isinstance(event, yaml.CollectionStartEvent):
            opened.append((event.anchor, values))
        elif isinstance(event, yaml.CollectionEndEvent):
            anchor, before = opened.pop()
            sizes[anchor] = values - before
        if len(opened) > DEPTH_MAX:
            raise yaml.YAMLError("a record is nested too deeply")
        if values > RECORD_VALUES_MAX:
            raise yaml.YAMLError(f"a record has more than {RECORD_VALUES_MAX:,} values")
    return yaml.load(content, Loader=yaml.CBaseLoader)  # noqa: S506 - this loader makes only strings, lists and maps


def _make_dump_error(dump: Path, why: str) -> InvalidArgument:
    return InvalidArgument(
        "advisories.bad_dump", f"{dump} is not a valid OSV dump: {why}", hint=f"download {OSV_DUMP_URL}"
    )
