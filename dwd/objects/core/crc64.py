"""Computes CRC-64/NVME with a lookup table, unless a faster implementation is installed.

The lookup table manages only a few MB/s. `dwd.api.s3.native_crc64` therefore installs ISA-L's implementation at
startup.

Source: NVM Command Set Specification 1.0, section 5.2.1.3.4; check value of "123456789" is 0xAE8B14860A799888.
"""

from collections.abc import Callable

from dwd.runtime.files import Buffer

Update = Callable[[int, Buffer], int]
"""Takes the CRC so far (initially 0) and more data, and returns the updated CRC."""

CHECK_INPUT = b"123456789"
CHECK_VALUE = 0xAE8B14860A799888
_POLYNOMIAL_REFLECTED = 0x9A6C9329AC4BC9B5
_MASK = 0xFFFFFFFFFFFFFFFF


def update(value: int, data: Buffer) -> int:
    """Updates the CRC with the installed implementation."""
    return _installed[-1](value, data)


def install(better: Update) -> bool:
    """Makes `better` the CRC implementation. Returns False and changes nothing if it fails the test vector."""
    if better(0, CHECK_INPUT) != CHECK_VALUE:
        return False
    _installed[:] = [better]
    return True


def table_update(value: int, data: Buffer) -> int:
    """Updates the CRC one byte at a time. This is the reference implementation and the fallback."""
    crc = value ^ _MASK
    for byte in memoryview(data):
        crc = _TABLE[(crc ^ byte) & 0xFF] ^ (crc >> 8)
    return crc ^ _MASK


def _build_table() -> tuple[int, ...]:
    rows = []
    for byte in range(256):
        crc = byte
        for _ in range(8):
            crc = (crc >> 1) ^ (_POLYNOMIAL_REFLECTED if crc & 1 else 0)
        rows.append(crc)
    return tuple(rows)


_TABLE = _build_table()
_installed: list[Update] = [table_update]
