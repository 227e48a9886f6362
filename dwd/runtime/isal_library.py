"""Loads the ISA-L library that ships with pyeclib, and uses its CRC32C if that is faster than google-crc32c.

On a Xeon, ISA-L takes a third of the time of google-crc32c. On an EPYC without AVX-512, it takes 1.5 times as long.
"""

import ctypes
import time
import timeit
from importlib.util import find_spec
from pathlib import Path

from dwd.base import checksum
from dwd.base.buffer_address import address_of

TRIALS = 8


def load_isal(*functions: str) -> ctypes.CDLL | None:
    """Loads the ISA-L library from pyeclib, or else from the system. Returns None unless it has all `functions`.

    The dynamic loader locates the system library, because `ctypes.util.find_library` would run the C compiler.
    """
    spec = find_spec("pyeclib")
    bundled = Path(spec.origin).parent.parent.glob("pyeclib.libs/libisal*.so*") if spec and spec.origin else ()
    for name in (*sorted(map(str, bundled)), "libisal.so.2"):
        try:
            library = ctypes.CDLL(name)
        except OSError:
            continue
        if all(hasattr(library, function) for function in functions):
            return library
    return None


def load_crc32c() -> checksum.Routine | None:
    """Returns ISA-L's CRC32C routine, or None.

    The routine keeps the GIL, because reacquiring the GIL would take longer than the call itself.
    """
    if (library := load_isal("crc32_iscsi")) is None:
        return None
    prototype = ctypes.PYFUNCTYPE(ctypes.c_uint32, ctypes.c_void_p, ctypes.c_int, ctypes.c_uint32)
    update = prototype(("crc32_iscsi", library))
    return lambda crc, address, size: update(address, size, crc ^ 0xFFFFFFFF) ^ 0xFFFFFFFF


def install_fastest_crc32c() -> None:
    """Switches to ISA-L's CRC32C if it is available, correct on a sample and faster than the default."""
    if (isal := load_crc32c()) is None:
        return
    sample = memoryview(bytes(range(256)) * (checksum.PIECE_BYTES // 256))
    default, arguments = checksum.extend_with_google_crc32c, (1, address_of(sample), len(sample))
    if isal(*arguments) == default(*arguments) and _time_routine(isal, *arguments) < _time_routine(default, *arguments):
        checksum.install(isal)


def _time_routine(routine: checksum.Routine, *arguments: int) -> float:
    return min(timeit.repeat(lambda: routine(*arguments), timer=time.thread_time, repeat=TRIALS, number=TRIALS))
