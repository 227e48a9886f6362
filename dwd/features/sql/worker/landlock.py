"""Confines a SQL worker process with Landlock, a Linux sandbox that needs no privileges.

Landlock blocks access to files, TCP and other processes. If the worker runs as the same Unix user as the daemon, this
is what keeps it away from the node's keys and data.

Source: landlock(7). The numbers of Landlock's system calls are the same on all CPU architectures.
"""

import os
import struct
from contextlib import suppress

from dwd.runtime.libc import call

_CREATE_RULESET, _ADD_RULE, _RESTRICT_SELF = 444, 445, 446
_PATH_BENEATH = 1
_WRITE_FILE, _READ_FILE, _READ_DIRECTORY, _REMOVE_DIRECTORY, _REMOVE_FILE = (1 << bit for bit in range(1, 6))
_MAKE_DIRECTORY, _MAKE_FILE, _TRUNCATE = 1 << 7, 1 << 8, 1 << 14
_SPILLING = (
    _WRITE_FILE | _READ_FILE | _READ_DIRECTORY | _REMOVE_DIRECTORY | _REMOVE_FILE | _MAKE_DIRECTORY | _MAKE_FILE
) | _TRUNCATE
_READ_BY_DUCKDB = ("/proc/self/cgroup", "/sys/fs/cgroup")
"""DuckDB reads its resource limits from these paths, and fails if they exist but are unreadable."""


def is_available() -> bool:
    """Returns whether the kernel has Landlock and lets this process use it. It applies no restriction."""
    return bool(_probe_rights(0))


def confine_to_working_directory() -> None:
    """Drops every access right that this kernel's Landlock can restrict. Raises OSError.

    The process can still use plain files in its working directory, and read its cgroup limits.
    """
    files, network, scopes = (_probe_rights(field) for field in range(3))
    ruleset = _create_ruleset(files, network, scopes)
    try:
        _allow(ruleset, ".", _SPILLING & files)
        for path in _READ_BY_DUCKDB:
            with suppress(FileNotFoundError):
                _allow(ruleset, path, _READ_FILE)
        call("syscall", _RESTRICT_SELF, ruleset, 0)
    finally:
        os.close(ruleset)


def _allow(ruleset: int, path: str, rights: int) -> None:
    """Grants `rights` beneath `path`.

    The descriptor for `path` is deliberately left open. If it were closed, the kernel could recreate a file in /proc as
    a new inode, and the rule would no longer match that file.
    """
    call("syscall", _ADD_RULE, ruleset, _PATH_BENEATH, struct.pack("=Qi", rights, os.open(path, os.O_PATH)), 0)


def _probe_rights(field: int) -> int:
    """Returns the bits that this kernel supports in one of the three ruleset fields, by trying each bit.

    `field` is 0 for file access, 1 for network access, or 2 for scopes.
    """
    known = 0
    for bit in range(64):
        try:
            os.close(_create_ruleset(*(1 << bit if index == field else 0 for index in range(3))))
        except OSError:
            break
        known |= 1 << bit
    return known


def _create_ruleset(*rights: int) -> int:
    attributes = struct.pack("=3Q", *rights)
    return call("syscall", _CREATE_RULESET, attributes, len(attributes), 0)
