"""Lets a thread survive a SIGBUS whose cause can be removed.

Python's own signal handlers run too late for this, because the faulting instruction repeats until it succeeds.

Hazard: the handler takes the interpreter lock. The faulting code must hold no lock that a thread waits for without
releasing the interpreter lock.
"""

import ctypes
import signal
from collections.abc import Callable

_SA_SIGINFO = 4
_SI_ADDR_OFFSET = 16
_Handler = ctypes.CFUNCTYPE(None, ctypes.c_int, ctypes.c_void_p, ctypes.c_void_p)
_libc = ctypes.CDLL(None)
_installed: list[object] = []
"""Keeps the handlers from being garbage collected."""


class _SignalAction(ctypes.Structure):
    """`struct sigaction` on 64-bit Linux."""

    _fields_ = (
        ("handler", _Handler),
        ("mask", ctypes.c_ulong * 16),
        ("flags", ctypes.c_int),
        ("restorer", ctypes.c_void_p),
    )


def handle_bus_errors(repair: Callable[[int], bool]) -> None:
    """Calls `repair` with the faulting address, on the faulting thread.

    If it returns True, the access is retried. Otherwise the signal has the effect that it had before.
    """
    previous = _SignalAction()

    def handle(number: int, details: int, _context: int) -> None:
        is_repaired = False
        try:
            is_repaired = repair(ctypes.c_size_t.from_address(details + _SI_ADDR_OFFSET).value)
        finally:
            if not is_repaired:
                _libc.sigaction(number, ctypes.byref(previous), None)
                signal.raise_signal(number)

    _installed.append(action := _SignalAction(handler=_Handler(handle), flags=_SA_SIGINFO))
    _libc.sigaction(signal.SIGBUS, ctypes.byref(action), ctypes.byref(previous))
