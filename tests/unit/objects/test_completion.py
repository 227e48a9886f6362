"""What an upload's parts come to, in pieces."""

import base64
import hashlib
import zlib
from dataclasses import replace

import pytest

from dwd.base.errors import InvalidArgument
from dwd.base.ids import Stamp
from dwd.base.limits import COMMAND_BYTES_MAX
from dwd.base.work import run_to_completion
from dwd.meta.codec import encode_envelope
from dwd.meta.core.apply import Envelope
from dwd.meta.core.shard.commands import CompleteUpload
from dwd.meta.core.shard.rows import PartRow
from dwd.objects.completion import PARTS_A_PIECE, assemble_parts
from dwd.objects.core.checksums import PARTS_A_PIECE as CRCS_A_PIECE
from dwd.objects.core.checksums import checksum_text
from dwd.objects.values import NO_CLAIM, Checksum, ChecksumKind, Claim, CompletedPart, UploadInfo

PARTS_MAX = 10_000


def part(number: int) -> PartRow:
    data = str(number).encode()
    crc = base64.b64encode(zlib.crc32(data).to_bytes(4)).decode()
    return PartRow(
        number=number, size=len(data), etag=hashlib.md5(data).hexdigest(), checksum=f"CRC32:{crc}", modified=Stamp(1)
    )


def asked(row: PartRow) -> CompletedPart:
    return CompletedPart(number=row.number, etag=row.etag)


def upload(*, composite: bool) -> UploadInfo:
    return UploadInfo(
        upload_id="u",
        bucket="b",
        key="k",
        initiated_unix_ms=1,
        checksum_kind=ChecksumKind.CRC32,
        checksum_composite=composite,
    )


@pytest.mark.parametrize("composite", [True, False])
def test_largest_upload_is_completed_in_pieces(composite: bool) -> None:
    stored = {number: part(number) for number in range(1, PARTS_MAX + 1)}
    wanted = tuple(asked(row) for row in stored.values())
    pieces = sum(1 for _ in assemble_parts(upload(composite=composite), wanted, stored, NO_CLAIM))
    combined = 0 if composite else (PARTS_MAX - 1) // CRCS_A_PIECE
    assert pieces == (PARTS_MAX - 1) // PARTS_A_PIECE + combined
    made = run_to_completion(assemble_parts(upload(composite=composite), wanted, stored, NO_CLAIM))
    data = [str(number).encode() for number in stored]
    digests = b"".join(hashlib.md5(one).digest() for one in data)
    assert made.etag == f"{hashlib.md5(digests).hexdigest()}-{PARTS_MAX}"
    assert [one.number for one in made.chosen] == list(stored)
    assert made.size == sum(map(len, data))
    raw = b"".join(zlib.crc32(one).to_bytes(4) for one in data)
    whole = zlib.crc32(raw if composite else b"".join(data))
    assert made.checksum is not None
    assert base64.b64decode(made.checksum.value.partition("-")[0]) == whole.to_bytes(4)


def test_completion_is_refused_when_a_part_is_missing_out_of_order_or_another() -> None:
    stored = {number: part(number) for number in (1, 2)}
    one, two = asked(stored[1]), asked(stored[2])
    wrong = Checksum(kind=ChecksumKind.CRC32, value="AAAAAA==")
    other = Checksum(kind=ChecksumKind.SHA256, value="AAAA")
    for parts, claim, code in (
        ((), NO_CLAIM, "objects.invalid_part"),
        ((two, one), NO_CLAIM, "objects.invalid_part_order"),
        ((one, CompletedPart(number=3, etag="e")), NO_CLAIM, "objects.invalid_part"),
        ((one, CompletedPart(number=2, etag="e")), NO_CLAIM, "objects.invalid_part"),
        ((CompletedPart(number=1, etag=one.etag, checksum=wrong),), NO_CLAIM, "objects.invalid_part"),
        ((one, two), Claim(checksum=wrong), "objects.checksum_mismatch"),
        ((one, two), Claim(checksum=other), "objects.checksum_not_combinable"),
        ((one, two), Claim(size=7), "objects.size_mismatch"),
    ):
        with pytest.raises(InvalidArgument) as caught:
            run_to_completion(assemble_parts(upload(composite=False), parts, stored, claim))
        assert caught.value.code == code


@pytest.mark.parametrize(
    ("kind", "count", "are_kept"),
    [
        (ChecksumKind.SHA256, PARTS_MAX, True),
        (ChecksumKind.SHA512, 5_000, True),
        (ChecksumKind.SHA512, PARTS_MAX, False),
    ],
)
def test_completion_fits_in_a_command_with_the_longest_checksums(
    kind: ChecksumKind, count: int, are_kept: bool
) -> None:
    digest = hashlib.new(kind.value).digest()
    text = checksum_text(Checksum(kind=kind, value=base64.b64encode(digest).decode()))
    stored = {number: replace(part(number), checksum=text) for number in range(1, count + 1)}
    info = replace(upload(composite=True), checksum_kind=kind)
    made = run_to_completion(assemble_parts(info, tuple(map(asked, stored.values())), stored, NO_CLAIM))
    command = CompleteUpload(bucket="b", key="k" * 1024, bucket_epoch=1, upload="u", parts=made.chosen, etag=made.etag)
    assert (
        len(encode_envelope(Envelope(session=1, sequence=1, lowest=1, version=1, command=command))) <= COMMAND_BYTES_MAX
    )
    assert {chosen.checksum for chosen in made.chosen} == {text if are_kept else ""}
    assert (
        made.checksum.value == f"{base64.b64encode(hashlib.new(kind.value, digest * count).digest()).decode()}-{count}"
    )
