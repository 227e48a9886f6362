"""Gives C functions the addresses of Python's buffers."""

import ctypes

_PyBuffer = ctypes.c_size_t * 16
"""An array that is large enough for CPython's `Py_buffer` struct, whose first field is the buffer's address."""
_get_buffer = ctypes.PYFUNCTYPE(ctypes.c_int, ctypes.py_object, ctypes.c_void_p, ctypes.c_int)(
    ("PyObject_GetBuffer", ctypes.pythonapi)
)
_release_buffer = ctypes.PYFUNCTYPE(None, ctypes.c_void_p)(("PyBuffer_Release", ctypes.pythonapi))


def address_of(view: memoryview) -> int:
    """Returns the address of a view, even a read-only one. Raises BufferError unless the view is contiguous.

    Hazard: the address is valid only while the caller keeps the view.
    """
    exported = _PyBuffer()
    _get_buffer(view, exported, 0)
    address: int = exported[0]
    _release_buffer(exported)
    return address
