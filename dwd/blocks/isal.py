"""Computes parity and missing fragments with the ISA-L library, without copying the input buffers.

ISA-L is shipped with pyeclib. The pyeclib API copies every byte twice, allocates fresh memory and holds the interpreter
lock, so encoding 4 MiB as 4+2 takes 4.2 ms. This module calls ISA-L directly, which takes under 1 ms and releases the
lock. If the library is not found, `PyeclibMath` computes the same bytes through pyeclib. A test compares the two.

The erasure code is systematic Cauchy Reed-Solomon over GF(2^8), with the generator matrix of `gf_gen_cauchy1_matrix`.
It is maximum distance separable (MDS) for any K data and M parity fragments.
Source: ISA-L erasure_code.h; Bloemer et al. 1995.
Hazard: ISA-L does no bounds checking, so this module checks buffer lengths before it calls the library.
"""

import ctypes
import sys
from collections.abc import Mapping, Sequence
from functools import lru_cache
from typing import Protocol

import pyeclib.ec_iface

from dwd.base.buffer_address import address_of
from dwd.base.errors import InvariantViolation
from dwd.runtime.buffers import allocate_write_once
from dwd.runtime.files import Buffer
from dwd.runtime.isal_library import load_isal

_TABLE_BYTES = 32
"""The size of ISA-L's expanded multiplication table for one coefficient."""
_HEADER_BYTES = 80
"""The size of the header that liberasurecode prepends to a fragment."""


class FragmentMath(Protocol):
    """The erasure coding operations. Fragments are identified by index, and must all have the same length."""

    def parity(self, data: int, parity: int, fragments: Sequence[Buffer]) -> list[Buffer]:
        """Computes the parity fragments from the data fragments, which must be in order.

        `data` and `parity` are the numbers of fragments of each kind.
        """
        ...

    def rebuild(self, data: int, parity: int, have: Mapping[int, Buffer], want: Sequence[int]) -> list[Buffer]:
        """Reconstructs the fragments whose indexes are in `want`. `have` must hold at least `data` fragments."""
        ...


class IsalMath:
    """Implements `FragmentMath` by calling ISA-L through ctypes."""

    def __init__(self, library: ctypes.CDLL) -> None:
        self._lib = library
        self._encode = library.ec_encode_data
        self._encode.restype = None

    def parity(self, data: int, parity: int, fragments: Sequence[Buffer]) -> list[Buffer]:
        """Computes the parity fragments with ISA-L."""
        rows = tuple(range(data, data + parity))
        return self._multiply(self._build_tables(data, parity, tuple(range(data)), rows), fragments, parity)

    def rebuild(self, data: int, parity: int, have: Mapping[int, Buffer], want: Sequence[int]) -> list[Buffer]:
        sources = tuple(sorted(have)[:data])
        tables = self._build_tables(data, parity, sources, tuple(want))
        return self._multiply(tables, [have[i] for i in sources], len(want))

    def _multiply(self, tables: ctypes.Array[ctypes.c_char], sources: Sequence[Buffer], count: int) -> list[Buffer]:
        length = len(sources[0])
        if any(len(s) != length for s in sources):
            raise InvariantViolation("fragments of different lengths")
        views = [memoryview(source) for source in sources]
        buffers = [allocate_write_once(length) for _ in range(count)]
        inputs = (ctypes.c_void_p * len(sources))(*map(address_of, views))
        outputs = (ctypes.c_void_p * count)(*(address_of(target) for target, _ in buffers))
        if length:
            self._encode(length, len(sources), count, tables, inputs, outputs)
        return [fragment for _, fragment in buffers]

    def _build_tables(
        self, data: int, parity: int, sources: tuple[int, ...], want: tuple[int, ...]
    ) -> ctypes.Array[ctypes.c_char]:
        if len(sources) != data or not want or max(*sources, *want) >= data + parity:
            raise InvariantViolation("impossible set of fragments", data=data, parity=parity, sources=len(sources))
        return _build_tables(self._lib, data, parity, sources, want)


class PyeclibMath:
    """Computes the same erasure code through pyeclib's public API."""

    def parity(self, data: int, parity: int, fragments: Sequence[Buffer]) -> list[Buffer]:
        """Computes the parity fragments with PyECLib, and strips its fragment headers."""
        if not len(fragments[0]):
            return [b""] * parity
        encoded = _get_driver(data, parity).encode(b"".join(fragments))
        return [memoryview(fragment)[_HEADER_BYTES:] for fragment in encoded[data:]]

    def rebuild(self, data: int, parity: int, have: Mapping[int, Buffer], want: Sequence[int]) -> list[Buffer]:
        length = len(next(iter(have.values())))
        if not length:
            return [b""] * len(want)
        headers = _build_headers(data, parity, length)
        framed = [headers[i] + bytes(have[i]) for i in sorted(have)[:data]]
        ordered = sorted(want)
        rebuilt = dict(zip(ordered, _get_driver(data, parity).reconstruct(framed, ordered), strict=True))
        return [memoryview(rebuilt[index])[_HEADER_BYTES:] for index in want]


@lru_cache(maxsize=1)
def fragment_math() -> FragmentMath:
    """Returns the fastest implementation available."""
    library = load_isal("ec_encode_data", "ec_init_tables", "gf_gen_cauchy1_matrix")
    return PyeclibMath() if library is None else IsalMath(library)


@lru_cache(maxsize=4096)
def _build_tables(
    lib: ctypes.CDLL, data: int, parity: int, sources: tuple[int, ...], want: tuple[int, ...]
) -> ctypes.Array[ctypes.c_char]:
    """Returns ISA-L's expanded tables for the matrix that computes the fragments `want` from `sources`."""
    total = data + parity
    generator = ctypes.create_string_buffer(total * data)
    lib.gf_gen_cauchy1_matrix(generator, total, data)
    rows = generator.raw
    square = ctypes.create_string_buffer(b"".join(rows[i * data : (i + 1) * data] for i in sources), data * data)
    inverse = ctypes.create_string_buffer(data * data)
    if lib.gf_invert_matrix(square, inverse, data) != 0:
        raise InvariantViolation("a Cauchy matrix did not invert", data=data, parity=parity)
    matrix = bytearray()
    for fragment in want:
        row, inverted = rows[fragment * data : (fragment + 1) * data], inverse.raw
        for column in range(data):
            value = 0
            for i in range(data):
                value ^= lib.gf_mul(ctypes.c_ubyte(row[i]), ctypes.c_ubyte(inverted[i * data + column])) & 0xFF
            matrix.append(value)
    tables = ctypes.create_string_buffer(_TABLE_BYTES * data * len(want))
    lib.ec_init_tables(data, len(want), bytes(matrix), tables)
    return tables


@lru_cache(maxsize=64)
def _get_driver(data: int, parity: int) -> pyeclib.ec_iface.ECDriver:
    return pyeclib.ec_iface.ECDriver(ec_type="isa_l_rs_cauchy", k=data, m=parity)


@lru_cache(maxsize=64)
def _build_headers(data: int, parity: int, length: int) -> tuple[bytes, ...]:
    """Returns the fragment headers that liberasurecode expects, obtained by encoding a block of zeros.

    With checksums off, the headers do not depend on the data.
    """
    return tuple(fragment[:_HEADER_BYTES] for fragment in _get_driver(data, parity).encode(bytes(length * data)))


if sys.implementation.name != "cpython":
    raise InvariantViolation("dwd.blocks.isal reads buffers as CPython lays them out")
