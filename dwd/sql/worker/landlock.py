"""Landlock lets a process without privileges lock itself out of files, of TCP and of other processes.

It is what protects the node's keys and data from a worker when both belong to the same user.

Source: landlock(7). The numbers of its system calls are the same on all processors.
"""

from __future__ import annotations

import os
import struct
from contextlib import ExitStack

from dwd.sql.worker.libc import call

_CREATE_RULESET, _ADD_RULE, _RESTRICT_SELF = 444, 445, 446
_PATH_BENEATH = 1
_WRITE_FILE, _READ_FILE, _READ_DIRECTORY, _REMOVE_DIRECTORY, _REMOVE_FILE = (1 << bit for bit in range(1, 6))
_MAKE_DIRECTORY, _MAKE_FILE, _TRUNCATE = 1 << 7, 1 << 8, 1 << 14
_SPILLING = (
    _WRITE_FILE | _READ_FILE | _READ_DIRECTORY | _REMOVE_DIRECTORY | _REMOVE_FILE | _MAKE_DIRECTORY | _MAKE_FILE
) | _TRUNCATE


def confine_to_working_directory() -> None:
    """Gives up every right that this kernel can take, except plain files in one directory. Raises OSError."""
    files, network, scopes = (_known_rights(field) for field in range(3))
    with ExitStack() as stack:
        ruleset = _ruleset(files, network, scopes)
        stack.callback(os.close, ruleset)
        directory = os.open(".", os.O_PATH)
        stack.callback(os.close, directory)
        call("syscall", _ADD_RULE, ruleset, _PATH_BENEATH, struct.pack("=Qi", _SPILLING & files, directory), 0)
        call("syscall", _RESTRICT_SELF, ruleset, 0)


def _known_rights(field: int) -> int:
    """Each version of Landlock adds bits to the three fields, and refuses those of later ones."""
    known = 0
    for bit in range(64):
        try:
            os.close(_ruleset(*(1 << bit if index == field else 0 for index in range(3))))
        except OSError:
            break
        known |= 1 << bit
    return known


def _ruleset(*rights: int) -> int:
    attributes = struct.pack("=3Q", *rights)
    return call("syscall", _CREATE_RULESET, attributes, len(attributes), 0)
