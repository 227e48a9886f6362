"""A filter of system calls that lets a worker start threads but no processes, so nothing outlives its query.

Source: seccomp(2), clone(2). A filter cannot read the flags of clone3. On ENOSYS the C library falls back to clone.
"""

from __future__ import annotations

import ctypes
import errno
import os
import struct

from dwd.runtime.libc import call

_MACHINES: dict[tuple[str, int], tuple[int, int, tuple[int, ...]]] = {
    ("x86_64", 8): (0xC000_003E, 56, (57, 58)),
    ("aarch64", 8): (0xC000_00B7, 220, ()),
}
"""By processor and size of a pointer: the audit architecture, the number of clone, and those of fork and vfork."""
_CLONE3, _CLONE_THREAD, _X32 = 435, 0x1_0000, 0x4000_0000
_SET_SECCOMP, _MODE_FILTER = 22, 2
_LOAD, _IF_EQUAL, _IF_SET, _RETURN = 0x20, 0x15, 0x45, 0x06
_NUMBER, _ARCHITECTURE, _FIRST_ARGUMENT = 0, 4, 16
_ALLOW, _FAIL = 0x7FFF_0000, 0x5_0000


def forbid_forks() -> None:
    """Needs no_new_privs to be set. Raises OSError."""
    if (machine := _MACHINES.get((os.uname().machine, struct.calcsize("P")))) is None:
        raise OSError(errno.ENOSYS, "the system calls of this processor are not known")
    architecture, clone, forks = machine
    refuse = (_RETURN, 0, 0, _FAIL | errno.EPERM)
    # An instruction is an operation, how many to skip if it holds, how many if not, and an operand.
    program = [(_LOAD, 0, 0, _ARCHITECTURE), (_IF_EQUAL, 1, 0, architecture), refuse]
    program += [(_LOAD, 0, 0, _NUMBER), (_IF_SET, 0, 1, _X32), refuse]
    for number in forks:
        program += [(_IF_EQUAL, 0, 1, number), refuse]
    program += [(_IF_EQUAL, 0, 1, _CLONE3), (_RETURN, 0, 0, _FAIL | errno.ENOSYS)]
    program += [(_IF_EQUAL, 0, 3, clone), (_LOAD, 0, 0, _FIRST_ARGUMENT), (_IF_SET, 1, 0, _CLONE_THREAD), refuse]
    program += [(_RETURN, 0, 0, _ALLOW)]
    code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *one) for one in program))
    call("prctl", _SET_SECCOMP, _MODE_FILTER, struct.pack("HP", len(program), ctypes.addressof(code)), 0, 0)
