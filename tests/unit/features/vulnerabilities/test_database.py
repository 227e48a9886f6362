"""The offline database: whatever is wrong with it, a scan is in doubt."""

import io
import json
import zipfile
from pathlib import Path

import pytest
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from dwd.base.errors import AlreadyExists, Corrupt, InvalidArgument
from dwd.features.vulnerabilities.core import database
from dwd.features.vulnerabilities.core.values import AdvisorySet, Component
from dwd.features.vulnerabilities.database_builder import build, write_key
from dwd.features.vulnerabilities.inputs import Offline, load_advisories
from tests.support.fakes.advisory_sources import HIGH, KEY, PUBLIC_KEY, advisories, osv
from tests.support.fakes.manual_clock import EPOCH_MS

RECORDS = advisories(osv("X-1", "kit", {"introduced": "0"}, {"fixed": "2"}, vector=HIGH), osv("X-2", "other"))
CONTENT = database.encode(RECORDS, as_of_unix_ms=EPOCH_MS, products=["sqlite:sqlite"], sign=KEY.sign)
GOLDEN = Path(__file__).with_name("advisories-1.db")
KIT = Component(name="kit", version="1")


def consulted(content: bytes, *components: Component, days: float = 0) -> AdvisorySet:
    now = EPOCH_MS + int(days * database.DAY_MS)
    return database.look_up_advisories(io.BytesIO(content), KEY.public_key(), components, now_unix_ms=now, days_max=14)


def test_first_format_is_still_read() -> None:
    found = consulted(GOLDEN.read_bytes(), KIT)
    assert (found.advisories, found.doubts) == (RECORDS[:1], ())


def test_native_library_is_in_doubt_when_an_earlier_release_built_the_database() -> None:
    (doubt,) = consulted(GOLDEN.read_bytes(), Component(name="sqlite", version="1", cpe="sqlite:sqlite")).doubts
    assert "rebuild it" in doubt


def test_every_altered_byte_and_every_cut_is_found() -> None:
    for at in range(len(CONTENT)):
        for harmed in (CONTENT[:at] + bytes([CONTENT[at] ^ 0x20]) + CONTENT[at + 1 :], CONTENT[:at]):
            with pytest.raises(Corrupt):
                consulted(harmed, KIT)
    with pytest.raises(Corrupt):
        consulted(CONTENT + b"pypi/kit\t{}\n", KIT)


def test_database_signed_by_another_is_refused() -> None:
    forged = database.encode((), as_of_unix_ms=EPOCH_MS, products=(), sign=Ed25519PrivateKey.generate().sign)
    with pytest.raises(Corrupt, match="unsigned"):
        consulted(forged, KIT)


@pytest.mark.parametrize(("days", "doubt"), [(14.9, ""), (15, "stale"), (365, "365 days old"), (-2, "future")])
def test_old_database_is_in_doubt_and_still_tells_what_it_knows(days: float, doubt: str) -> None:
    found = consulted(CONTENT, KIT, days=days)
    assert found.advisories == RECORDS[:1]
    assert [doubt in one for one in found.doubts] == [True] * bool(doubt)


def test_native_library_is_in_doubt_unless_nvd_was_asked_about_it() -> None:
    libraries = (Component(name=name, version="1", cpe=f"{name}:{name}") for name in ("sqlite", "zlib"))
    assert consulted(CONTENT, *libraries).doubts == ("the database was built without NVD, so it does not cover zlib",)


@pytest.mark.parametrize(("name", "key"), [("missing", PUBLIC_KEY), (".", PUBLIC_KEY), (GOLDEN, "")])
async def test_database_that_cannot_be_used_is_a_doubt(tmp_path: Path, name: str, key: str) -> None:
    found = await load_advisories(Offline(path=tmp_path / name, public_key=key, days_max=14), [KIT], EPOCH_MS)
    assert not found.advisories
    assert "was not used" in found.doubts[0]


def test_key_is_not_overwritten(tmp_path: Path) -> None:
    write_key(tmp_path / "key")
    with pytest.raises(AlreadyExists, match=r"advisories\.key_exists"):
        write_key(tmp_path / "key")


async def test_database_is_as_old_as_its_dump_and_reads_versions_of_yaml_as_text(tmp_path: Path) -> None:
    (dump := tmp_path / "dump").mkdir()
    (dump / "a.json").write_text(json.dumps(osv("X-1", "other", modified="2999-01-01T00:00:00Z")))
    affected = "[{package: {ecosystem: PyPI, name: kit}, versions: [1.10]}]"
    (dump / "b.yaml").write_text(f"id: X-2\nmodified: 2022-11-14T22:13:20Z\naffected: {affected}")
    key = write_key(tmp_path / "key")
    await build(dump, tmp_path / "db", key_file=tmp_path / "key", nvd=None, now_unix_ms=EPOCH_MS)
    found = await load_advisories(Offline(path=tmp_path / "db", public_key=key, days_max=14), [KIT], EPOCH_MS)
    assert found.advisories[0].versions == ("1.10",)
    assert found.doubts == ("the database is stale: it is 365 days old, and the limit is 14 days",)


@pytest.mark.parametrize(
    "member",
    [b"{", b'{"id": "X-2"}', json.dumps(osv("X-2", "kit", schema_version="2.0.0")).encode(), b" " * 5_000_000, None],
    ids=["cut", "incomplete", "newer", "bomb", "no zip"],
)
async def test_bad_dump_leaves_the_old_database(tmp_path: Path, member: bytes | None) -> None:
    with zipfile.ZipFile(dump := tmp_path / "all.zip", "w", zipfile.ZIP_DEFLATED) as archive:
        archive.writestr("a.json", json.dumps(osv("X-1", "kit")))
        archive.writestr("b.json", member or "")
    if member is None:
        dump.write_bytes(dump.read_bytes()[:50])
    write_key(tmp_path / "key")
    (out := tmp_path / "db").write_bytes(CONTENT)
    with pytest.raises(InvalidArgument, match="bad_dump"):
        await build(dump, out, key_file=tmp_path / "key", nvd=None, now_unix_ms=EPOCH_MS)
    assert out.read_bytes() == CONTENT
