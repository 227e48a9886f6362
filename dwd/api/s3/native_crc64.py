"""Computes CRC-64/NVME at memory speed and without the GIL, using the ISA-L library that pyeclib ships."""

import ctypes

from dwd.base.buffer_address import address_of
from dwd.objects.core import crc64
from dwd.objects.core.crc64 import CHECK_INPUT, CHECK_VALUE, Update
from dwd.runtime.files import Buffer
from dwd.runtime.isal_library import load_isal


def install() -> bool:
    """Switches CRC-64 to ISA-L. Returns False if that is unavailable, leaving the table-based code in use."""
    update = native_update()
    return update is not None and crc64.install(update)


def native_update() -> Update | None:
    """Returns ISA-L's update function, or None if it is missing or fails a self-test."""
    if (library := load_isal("crc64_rocksoft_refl")) is None:
        return None
    function = library.crc64_rocksoft_refl
    function.argtypes = (ctypes.c_uint64, ctypes.c_void_p, ctypes.c_uint64)
    function.restype = ctypes.c_uint64

    def update(value: int, data: Buffer) -> int:
        view = memoryview(data)
        return int(function(value, address_of(view), view.nbytes)) if view else value

    return update if update(0, CHECK_INPUT) == CHECK_VALUE else None
