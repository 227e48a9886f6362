"""Every way to compute a CRC32C gives the value of google-crc32c."""

import hashlib

import google_crc32c
import pytest

from dwd.base import checksum
from dwd.base.checksum import checksum_pages, crc32c
from dwd.blocks.codec import encode
from dwd.blocks.devices.volumes.fragment import PAGE_BYTES, checksum_block, page_checksums
from dwd.blocks.placement.core.profiles import Kind, Profile
from dwd.runtime import isal_library

CONTENT = hashlib.shake_128().digest(100_003) * 43
SIZES = (0, 1, PAGE_BYTES - 1, PAGE_BYTES, PAGE_BYTES + 1, 4 * PAGE_BYTES - 1, 8 * PAGE_BYTES, 700_001, 4_200_000)


@pytest.mark.parametrize("has_isal", [True, False])
@pytest.mark.parametrize("kind", [bytes, bytearray])
def test_checksums_are_right_for_unaligned_views(monkeypatch, kind, has_isal):
    monkeypatch.setattr(
        checksum, "_routine", isal_library.load_crc32c() if has_isal else checksum.extend_with_google_crc32c
    )
    whole = memoryview(kind(CONTENT))
    for size in SIZES:
        view, content = whole[3 : 3 + size], CONTENT[3 : 3 + size]
        assert crc32c(view, 0xDEADBEEF) == crc32c(content, 0xDEADBEEF) == google_crc32c.extend(0xDEADBEEF, content)
        pages = [content[start : start + PAGE_BYTES] for start in range(0, size, PAGE_BYTES)]
        assert checksum_pages(view, PAGE_BYTES) == list(map(google_crc32c.value, pages))


@pytest.mark.parametrize("case", ["faster", "slower", "wrong", "missing"])
def test_isal_is_chosen_only_when_it_is_right_and_faster(monkeypatch, case):
    routine, installed = {"wrong": lambda *_: 0, "missing": None}.get(case, isal_library.load_crc32c()), []
    monkeypatch.setattr(checksum, "install", installed.append)
    monkeypatch.setattr(isal_library, "load_crc32c", lambda: routine)
    monkeypatch.setattr(isal_library, "_time_routine", lambda timed, *_: (timed is routine) == (case == "slower"))
    isal_library.install_fastest_crc32c()
    assert installed == ([routine] if case == "faster" else [])


def test_view_with_gaps_is_refused():
    with pytest.raises(BufferError):
        crc32c(memoryview(CONTENT)[::-1])


@pytest.mark.parametrize(("kind", "data"), [(Kind.COPIES, 1), (Kind.REED_SOLOMON, 3), (Kind.REED_SOLOMON, 4)])
def test_page_checksums_combine_to_that_of_the_block_without_its_padding(kind, data):
    for size in SIZES[1:]:
        block = CONTENT[:size]
        fragments = encode(Profile(name="", kind=kind, data=data, parity=2), block)
        pages = list(map(page_checksums, fragments))
        assert checksum_block(block, len(fragments[0]), pages) == google_crc32c.value(block)
