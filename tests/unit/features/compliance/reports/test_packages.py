"""Evidence packages: written as a stream, and verified against whatever is done to them."""

import hashlib
import io
import struct
import tracemalloc
import zipfile
from collections.abc import AsyncGenerator

import pytest
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from dwd.base.errors import Corrupt, Unavailable
from dwd.base.formats.evidence_packages import MANIFEST, SEAL_BYTES, SIGNATURE, TRAIL, verify
from dwd.base.units import MIB
from dwd.features.compliance.reports.package_writer import PIECE_BYTES, Member
from tests.support.features.evidence import FILES, KEY, package, pieces

pytestmark = pytest.mark.filterwarnings("ignore:Duplicate name")


def fault(content: bytes) -> str:
    """Ed25519 is deterministic, so signing again verifies."""
    try:
        verify(io.BytesIO(content), lambda signature, message: KEY.sign(message) == signature, list)
    except Corrupt as error:
        return error.code.removeprefix("evidence.")
    return ""


def repacked(content: bytes, *added: tuple[str, bytes], without: str = "", method: int = zipfile.ZIP_DEFLATED) -> bytes:
    stream = io.BytesIO()
    with zipfile.ZipFile(io.BytesIO(content)) as old, zipfile.ZipFile(stream, "w", method) as new:
        new.comment = old.comment
        for name, data in (*((name, old.read(name)) for name in old.namelist() if name != without), *added):
            new.writestr(name, data)
    return stream.getvalue()


async def test_package_is_a_zip_file_whose_manifest_names_every_member() -> None:
    content, trails = await package(), []
    manifest = verify(io.BytesIO(content), lambda signature, message: KEY.sign(message) == signature, trails.extend)
    assert (manifest["by"], trails) == ("ann", [FILES[TRAIL]])
    assert manifest["members"] == [
        {"name": name, "size": len(data), "sha256": hashlib.sha256(data).hexdigest()} for name, data in FILES.items()
    ]


async def test_verifier_names_what_was_done() -> None:
    good = await package()
    assert fault(repacked(good, (TRAIL, b"recorda\n"), without=TRAIL)) == "altered"
    assert fault(repacked(good, without=TRAIL)) == "missing"
    assert fault(repacked(good, without=SIGNATURE)) == "missing"
    assert fault(repacked(good, ("../extra", b""))) == "added"
    assert fault(repacked(good, (TRAIL, FILES[TRAIL]))) == "doubled"
    assert fault(repacked(good, (MANIFEST, b"{}"), without=MANIFEST)) == "signature"
    assert fault(await package(Ed25519PrivateKey.generate())) == "signature"
    assert fault(repacked(good)) == fault(b"#!/bin/sh\n" + good) == "repacked"
    assert fault(b"") == "damaged"


async def test_every_altered_byte_and_every_cut_is_found() -> None:
    good = await package()
    for at, byte in enumerate(good):
        assert fault(good[:at])
        assert all(fault(good[:at] + bytes([byte ^ bits]) + good[at + 1 :]) for bits in (0x01, 0xA0))
    assert fault(good + b"\n")
    assert fault(good[:-SEAL_BYTES] + good[-SEAL_BYTES:].upper())


@pytest.mark.slow
async def test_bombs_are_not_unpacked() -> None:
    good, zeros = await package(), bytes(32 * MIB)
    honest = repacked(good, (TRAIL, zeros), without=TRAIL)
    lying = honest.replace(struct.pack("<I", len(zeros)), struct.pack("<I", len(FILES[TRAIL])))
    directory = bytes(12 * MIB) + b"PK\x05\x06" + struct.pack("<4H2IH", 0, 0, 1, 1, 12 * MIB, 0, 0)
    manifest = repacked(good, (MANIFEST, zeros), without=MANIFEST)
    tracemalloc.start()
    try:
        found = [fault(one) for one in (honest, lying, directory, manifest)]
        assert tracemalloc.get_traced_memory()[1] < len(zeros)
    finally:
        tracemalloc.stop()
    assert found == ["altered", "altered", "too_large", "signature"]
    assert fault(repacked(good, method=zipfile.ZIP_BZIP2)) == "altered"


async def test_large_member_is_sent_while_it_is_read_and_a_failure_leaves_no_package() -> None:
    read, sent = 0, b""

    async def content() -> AsyncGenerator[bytes]:
        nonlocal read
        for number in range(16):
            assert read - len(sent) <= 3 * PIECE_BYTES
            read += PIECE_BYTES
            yield hashlib.shake_128(bytes([number])).digest(PIECE_BYTES)
        raise Unavailable("audit.unavailable", "no replica answers")

    with pytest.raises(Unavailable):  # noqa: PT012 - what came before the failure is kept
        async for piece in pieces([Member(name=TRAIL, content=content)]):
            sent += piece
    assert fault(sent) == "damaged"
