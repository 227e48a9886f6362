"""Packs object data into blocks and unpacks it. Data is compressed if that saves space, then encrypted if required.

Data is compressed in units called frames (frames.py), and encrypted in units called records (records.py). `packing` in
a block's metadata is a bit mask: 1 for compressed, and 2 for encrypted. Zero means unchanged data.

Writes compress, encrypt, and then erasure-code. A read maps its byte range to frames, the frames to records, and the
records to pages of the stored fragments.

Invariant: even if the block's metadata is damaged, a read returns the bytes that were written or raises Corrupt.
"""

from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from dwd.base.errors import Corrupt, InvariantViolation, VersionRefused
from dwd.base.frozen import frozen
from dwd.base.limits import BLOCK_BYTES, PACKED_BLOCK_BYTES_MAX
from dwd.base.units import KIB
from dwd.objects.core import frames
from dwd.objects.core.records import RecordSeal, sealed_length, unsealed_length
from dwd.runtime.files import Buffer

ZSTD = 1
SEALED = 2
_KNOWN = ZSTD | SEALED
SAVING_MIN = 0.05
"""The minimum fraction that compression must save to be used."""
COMPRESS_BYTES_MIN = 512
"""The smallest block that is compressed. In a smaller one, the index of its frames would cancel the savings."""
SAMPLE_BYTES = 8 * KIB
SAMPLES = 4
"""The number of samples of a block that are compressed as a trial.

The trial detects incompressible data at a hundredth of the cost of compressing the block.
"""

if sealed_length(BLOCK_BYTES) > PACKED_BLOCK_BYTES_MAX:
    raise InvariantViolation("an encrypted block must fit its limit")

_PACKED_TYPES = (
    "audio/",
    "video/",
    "image/",
    "font/woff",
    "application/zip",
    "application/gzip",
    "application/x-gzip",
    "application/zstd",
    "application/x-7z-compressed",
    "application/x-bzip",
    "application/x-rar",
    "application/x-xz",
    "application/vnd.rar",
    "application/vnd.openxmlformats",
    "application/epub+zip",
    "application/java-archive",
    "application/vnd.android.package-archive",
    "application/x-brotli",
)
_UNCOMPRESSED_TYPES = ("image/svg", "image/bmp", "image/x-ms-bmp", "audio/wav", "audio/x-wav", "image/tiff")
"""The content types whose data is not already compressed, although they start with a prefix in _PACKED_TYPES."""


def is_already_compressed(content_type: str, content_encoding: str) -> bool:
    """Returns whether the content type or encoding shows that the data is already compressed."""
    if content_encoding and content_encoding.lower() != "identity":
        return True
    kind = content_type.lower()
    return kind.startswith(_PACKED_TYPES) and not kind.startswith(_UNCOMPRESSED_TYPES)


@frozen
class Packed:
    data: Buffer
    packing: int


@frozen
class Packer:
    """Compresses and encrypts the blocks of one upload.

    Compression is off if `level` is 0. Encryption is off if `cipher` is None.
    """

    level: int
    cipher: AESGCM | None

    def pack(self, data: Buffer, position: int) -> Packed:
        """Compresses and encrypts the block at `position`. This is slow, so run it on a thread.

        Pack each position only once, or nonces are reused (see records.py).
        """
        pieces: list[Buffer] = [data]
        packing, length = 0, len(data)
        if self.level and length >= COMPRESS_BYTES_MIN and _is_compressible(data):
            compressed = frames.compress(data, self.level, length_max=int(length * (1 - SAVING_MIN)))
            if compressed is not None:
                pieces, packing, length = list(compressed), ZSTD, sum(map(len, compressed))
        if self.cipher is not None:
            packing |= SEALED
            seal = RecordSeal(
                cipher=self.cipher, packing=packing, position=position, plain_length=len(data), length=length
            )
            return Packed(data=seal.seal(pieces), packing=packing)
        return Packed(data=pieces[0] if len(pieces) == 1 else b"".join(pieces), packing=packing)


def _is_compressible(data: Buffer) -> bool:
    """Estimates from samples whether the block is worth compressing."""
    view = memoryview(data)
    if len(view) <= SAMPLES * SAMPLE_BYTES:
        return True
    step = (len(view) - SAMPLE_BYTES) // (SAMPLES - 1)
    sample = b"".join(view[number * step : number * step + SAMPLE_BYTES] for number in range(SAMPLES))
    return frames.compress(sample, 1, length_max=int(len(sample) * (1 - SAVING_MIN))) is not None


class PackedBlock:
    """Maps a range of object data to the stored bytes of a block, and decodes those bytes."""

    def __init__(self, *, packing: int, length: int, plain_length: int, position: int, cipher: AESGCM | None) -> None:
        """Validates the block's format and lengths.

        Raises VersionRefused for an unknown `packing`, or Corrupt for inconsistent lengths.
        """
        if packing & ~_KNOWN:
            raise VersionRefused("objects.packing_unknown", f"a block has an unknown packing format ({packing})")
        if bool(packing & SEALED) != (cipher is not None):
            raise Corrupt("objects.sealing_differs", "the encryption state of an object does not match its block")
        self._length, self._plain_length = length, plain_length
        self._is_compressed = bool(packing & ZSTD)
        self._stream_length = unsealed_length(length) if cipher is not None else length
        self._seal: RecordSeal | None = None
        if cipher is not None:
            self._seal = RecordSeal(
                cipher=cipher, packing=packing, position=position, plain_length=plain_length, length=self._stream_length
            )
        if not 0 < plain_length <= BLOCK_BYTES or (not self._is_compressed and self._stream_length != plain_length):
            raise Corrupt(
                "objects.block_length", f"a block of {length} bytes cannot contain {plain_length} bytes of data"
            )
        if self._is_compressed and self._stream_length <= frames.table_length(plain_length):
            raise Corrupt(
                "objects.block_length", f"a compressed block of {length} bytes is too short for its frame table"
            )

    def table_span(self) -> tuple[int, int] | None:
        """Returns the stored byte range that contains the seek table, or None for an uncompressed block.

        A partial read fetches this range first, and passes it to `read_table`.
        """
        if not self._is_compressed:
            return None
        return self._to_stored_range(*self._table_range())

    def read_table(self, data: Buffer) -> frames.Frames:
        """Parses the seek table from the bytes of `table_span`. Raises Corrupt."""
        start, end = self._table_range()
        return frames.read_table(
            self._decrypt(data, start, end), plain_length=self._plain_length, stream_length=self._stream_length
        )

    def stored_range(self, start: int, end: int, table: frames.Frames | None) -> tuple[int, int]:
        """Returns the stored byte range needed to decode the block's original bytes [start, end).

        For a compressed block, that is the whole block unless its seek `table` is given.
        """
        if self._is_compressed:
            if table is None:
                return 0, self._length
            start, end = table.compressed_range(start, end)
        return self._to_stored_range(start, end)

    def unpack(self, data: Buffer, start: int, end: int, table: frames.Frames | None) -> Buffer:
        """Decodes [start, end) from the bytes that `stored_range` selected. Raises Corrupt. Run it on a thread."""
        if not self._is_compressed:
            return self._decrypt(data, start, end)
        if table is None:
            stream = self._decrypt(data, 0, self._stream_length)
            tail, _ = self._table_range()
            table = frames.read_table(
                memoryview(stream)[tail:], plain_length=self._plain_length, stream_length=self._stream_length
            )
            first, last = table.compressed_range(start, end)
            return table.unpack(memoryview(stream)[first:last], start, end)
        return table.unpack(self._decrypt(data, *table.compressed_range(start, end)), start, end)

    def _table_range(self) -> tuple[int, int]:
        return self._stream_length - frames.table_length(self._plain_length), self._stream_length

    def _to_stored_range(self, start: int, end: int) -> tuple[int, int]:
        return (start, end) if self._seal is None else self._seal.encrypted_range(start, end)

    def _decrypt(self, data: Buffer, start: int, end: int) -> Buffer:
        if self._seal is not None:
            return self._seal.open(data, start, end)
        if len(data) != end - start:
            raise Corrupt("objects.block_length", f"read {len(data)} bytes of a block, expected {end - start}")
        return data
