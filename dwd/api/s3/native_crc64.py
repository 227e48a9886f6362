"""CRC-64/NVME of ISA-L, which pyeclib brings along for the block store: memory speed, and without the GIL."""

from __future__ import annotations

import ctypes

from dwd.base.buffer_address import address_of
from dwd.objects.core import crc64
from dwd.objects.core.crc64 import CHECK_INPUT, CHECK_VALUE, Update
from dwd.runtime.files import Buffer
from dwd.runtime.isal_library import load_isal


def install() -> bool:
    """Make the core compute by ISA-L; False where there is none, and the core goes on by its table."""
    update = native_update()
    return update is not None and crc64.install(update)


def native_update() -> Update | None:
    """The update on ISA-L, or None where no library offers it or it gives wrong values."""
    if (library := load_isal("crc64_rocksoft_refl")) is None:
        return None
    function = library.crc64_rocksoft_refl
    function.argtypes = (ctypes.c_uint64, ctypes.c_void_p, ctypes.c_uint64)
    function.restype = ctypes.c_uint64

    def update(value: int, data: Buffer) -> int:
        view = memoryview(data)
        return int(function(value, address_of(view), view.nbytes)) if view else value

    return update if update(0, CHECK_INPUT) == CHECK_VALUE else None
