"""What is decided before a byte is moved."""

from itertools import pairwise

import pytest
from hypothesis import given
from hypothesis import strategies as st

from dwd.base.units import GIB, MIB, TIB
from dwd.meta.core.control.jobs import CURSOR_BYTES_MAX
from dwd.objects.s3client.ports import RemoteObject
from dwd.objects.transfer.core.comparison import (
    MODIFIED,
    USER_METADATA_BYTES_MAX,
    SyncAction,
    build_copy_headers,
    compare_head,
    compare_listed,
    is_newer,
)
from dwd.objects.transfer.core.part_sizes import (
    PARTS_MAX,
    choose_part_bytes,
    etag_part_count,
    fits_part_count,
    split_into_parts,
)
from dwd.objects.transfer.core.progress import (
    FailedObject,
    MirrorStatus,
    OpenUpload,
    SweepProgress,
    decode,
    encode,
    encode_status,
)
from dwd.objects.values import SOURCE_ETAG, ObjectHeaders

KEYS = st.text(max_size=1_024)


def an_object(**changes: object) -> RemoteObject:
    facts: dict[str, object] = {"key": "k", "size": 5, "etag": "e", "modified_unix_ms": 1_500}
    return RemoteObject(**{**facts, **changes})  # type: ignore[arg-type]


@given(
    troubles=st.lists(st.builds(FailedObject, key=KEYS, why=KEYS), max_size=12),
    uploads=st.lists(st.builds(OpenUpload, key=KEYS, etag=KEYS, upload=KEYS, part_bytes=st.just(1)), max_size=8),
    after=KEYS,
)
def test_cursor_fits_and_comes_back_whatever_the_keys_are(
    troubles: list[FailedObject], uploads: list[OpenUpload], after: str
) -> None:
    tally = SweepProgress(after=after).with_failures(troubles).with_uploads(uploads)
    encoded = encode(tally)
    assert decode(encoded) == tally
    assert tally.trouble_count == len(troubles)
    assert len(encode_status(MirrorStatus(tally=tally))) <= CURSOR_BYTES_MAX


@pytest.mark.parametrize(("etag", "parts"), [("0" * 32, 0), ("0" * 32 + "-7", 7), ("0" * 32 + "-x", 0), ("", 0)])
def test_etag_says_how_many_parts_there_were(etag: str, parts: int) -> None:
    assert etag_part_count(etag) == parts


@pytest.mark.parametrize(
    ("size", "part_bytes", "parts", "alike"),
    [
        (16 * MIB, 8 * MIB, 2, True),
        (17 * MIB, 8 * MIB, 3, True),
        (17 * MIB, 8 * MIB, 2, False),
        (3, 3, 1, True),
        (2 * MIB, 1 * MIB, 2, False),
        (8 * MIB, 0, 1, False),
        (12 * GIB, 6 * GIB, 2, False),
    ],
)
def test_parts_are_copied_alike_where_the_copy_may_have_such(
    size: int, part_bytes: int, parts: int, alike: bool
) -> None:
    assert fits_part_count(size, part_bytes, parts) is alike


@given(size=st.integers(1, 5 * TIB))
def test_own_parts_cover_the_object_and_are_not_too_many(size: int) -> None:
    part_bytes = choose_part_bytes(size)
    assert -(-size // part_bytes) <= PARTS_MAX
    if size < 100 * part_bytes:
        spans = split_into_parts(size, part_bytes)
        assert spans[0].start == 0
        assert spans[-1].end == size
        assert all(left.end == right.start for left, right in pairwise(spans))


def test_objects_are_the_same_by_size_and_etag_or_by_the_etag_that_was_kept() -> None:
    wanted = an_object()
    assert compare_listed(wanted, None) is SyncAction.MISSING
    assert compare_listed(wanted, an_object(size=6)) is SyncAction.DIFFERS
    assert compare_listed(wanted, an_object()) is SyncAction.SAME
    other = an_object(etag="f")
    assert compare_listed(wanted, other) is SyncAction.ASK
    assert compare_head(wanted, other) is SyncAction.DIFFERS
    kept = build_copy_headers(wanted, modified_unix_ms=1_500)
    assert compare_head(wanted, an_object(etag="f", headers=kept)) is SyncAction.SAME


def test_copy_is_as_old_as_its_source_was() -> None:
    source = an_object(etag="now", modified_unix_ms=2_500)
    assert is_newer(an_object(modified_unix_ms=2_500), source)
    assert not is_newer(an_object(modified_unix_ms=2_499), source)
    for etag, said, newer in (
        ("e", "9", False),
        ("other", "2.5", False),
        ("other", "2.501", True),
        ("other", "", False),
    ):
        headers = ObjectHeaders(user={SOURCE_ETAG: "e", MODIFIED: said})
        assert is_newer(an_object(etag=etag, modified_unix_ms=9_000, headers=headers), source) is newer


def test_source_whose_etag_only_looks_like_a_digest_is_known_by_what_was_kept() -> None:
    source = an_object(etag="a" * 32, etag_is_digest=False)
    copy = an_object(etag="b" * 32, headers=build_copy_headers(source, modified_unix_ms=1_500), modified_unix_ms=9_000)
    assert compare_head(source, copy) is SyncAction.SAME
    assert compare_head(an_object(etag="c" * 32), copy) is SyncAction.DIFFERS
    assert not is_newer(copy, an_object(etag="c" * 32, modified_unix_ms=2_500))


def test_metadata_stays_whole_when_ours_has_no_room() -> None:
    full = ObjectHeaders(user={"a": "x" * (USER_METADATA_BYTES_MAX - 20)}, storage_class="GLACIER")
    headers = build_copy_headers(an_object(headers=full), modified_unix_ms=1_500)
    assert headers.user == {**full.user, SOURCE_ETAG: "e"}
    assert headers.storage_class == ""
    own = ObjectHeaders(user={MODIFIED: "7"})
    assert build_copy_headers(an_object(headers=own), modified_unix_ms=1_500).user == {MODIFIED: "7", SOURCE_ETAG: "e"}
