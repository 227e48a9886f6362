"""Sandboxes a worker before it receives a query, in case the query escapes from DuckDB.

Which protections can be applied depends on the kernel and the daemon's privileges. The worker tells the daemon which
ones are active.
Source: namespaces(7), user_namespaces(7), capabilities(7), prctl(2), getrlimit(2), sched(7), seccomp(2), clone(2).
Hazard: most protections apply only to the calling thread and to the threads that it starts later. They must therefore
be applied before any other thread starts.
Hazard: a seccomp filter cannot read the flags of clone3, so it cannot tell a new thread from a new process. The filter
therefore fails clone3 with ENOSYS. The C library then falls back to clone, whose flags the filter can read.
"""

import ctypes
import errno
import math
import os
import resource
import struct
from collections.abc import Callable, Collection
from contextlib import suppress
from pathlib import Path

from dwd.base.units import GIB
from dwd.features.sql.core.frames import Protection
from dwd.features.sql.core.statements import Limits
from dwd.features.sql.worker import landlock
from dwd.runtime.libc import call
from dwd.runtime.processes import die_with_parent

NICE = 10
OPEN_FILES_MAX = 256
THREADS_MAX = 1024
UNTOUCHED_BYTES = 2 * GIB
"""The allowance for memory that is mapped but never used, such as thread stacks and allocator reserves."""
FIRST_USER = 0x7000_0000
"""The base of the workers' Unix user IDs. A worker's user ID is this value plus its pid.

Linux distributions and container runtimes do not use that range.
"""
NOBODY = 65534

_NEW_USERS, _NEW_NETWORK = 0x1000_0000, 0x4000_0000
_SET_NO_NEW_PRIVILEGES = 38
_CAPABILITIES_VERSION = 0x2008_0522
_MACHINES: dict[tuple[str, int], tuple[int, int, tuple[int, ...]]] = {
    ("x86_64", 8): (0xC000_003E, 56, (57, 58)),
    ("aarch64", 8): (0xC000_00B7, 220, ()),
}
"""Maps the CPU name and pointer size to the constants that the seccomp filter needs.

They are the audit architecture, the syscall number of clone, and the syscall numbers of fork and vfork.
"""
_CLONE3, _CLONE_THREAD, _X32 = 435, 0x1_0000, 0x4000_0000
_SET_SECCOMP, _MODE_FILTER = 22, 2
_LOAD, _IF_EQUAL, _IF_SET, _RETURN = 0x20, 0x15, 0x45, 0x06
_NUMBER, _ARCHITECTURE, _FIRST_ARGUMENT = 0, 4, 16
_ALLOW, _FAIL = 0x7FFF_0000, 0x5_0000


def isolate_network() -> bool:
    """Moves this process into a new, empty network namespace. Returns whether the kernel allowed it."""
    if _try_step(lambda: call("unshare", _NEW_NETWORK)):
        return True
    # Some kernels grant a user namespace and then refuse its map. There is no way back from that, so a child tries.
    if (child := os.fork()) == 0:
        os._exit(0 if _try_step(_unshare_network_rootless) else 1)
    return os.waitpid(child, 0)[1] == 0 and _try_step(_unshare_network_rootless)


def confine_process(directory: Path, descriptors: Collection[int], *, low_priority: bool) -> set[Protection]:
    """Sandboxes this process, and returns the protections that could be applied.

    `directory` becomes the working directory. Inherited file descriptors are closed, except for `descriptors`.
    """
    template = os.getppid()
    os.setpgid(0, 0)
    os.chdir(directory)
    os.umask(0o077)
    _close_all_but(descriptors)
    _lower_limit(resource.RLIMIT_CORE, 0)
    _lower_limit(resource.RLIMIT_NOFILE, OPEN_FILES_MAX)
    steps: dict[Protection, Callable[[], object]] = {
        **({Protection.LOW_PRIORITY: _lower_priority} if low_priority else {}),
        Protection.FIRST_TO_KILL: lambda: Path("/proc/self/oom_score_adj").write_bytes(b"1000"),
        Protection.EMPTY_ROOT: lambda: os.chroot("."),
        Protection.OWN_USER: _switch_to_unique_uid,
        Protection.NO_NEW_PRIVILEGES: _drop_privileges,
        Protection.LANDLOCK: landlock.confine_to_working_directory,
        Protection.NO_FORKS: forbid_forks,
    }
    protections = {protection for protection, step in steps.items() if _try_step(step)}
    die_with_parent()  # only now, because a change of user undoes it
    if os.getppid() != template:
        os._exit(1)
    return protections


def set_resource_limits(limits: Limits) -> None:
    """Sets generous kernel limits as a backstop, in case the daemon enforces the exact limits too late."""
    _lower_limit(resource.RLIMIT_DATA, 2 * limits.memory_bytes + UNTOUCHED_BYTES)
    _lower_limit(resource.RLIMIT_FSIZE, 2 * limits.temporary_bytes)
    _lower_limit(resource.RLIMIT_CPU, math.ceil(limits.seconds + 1) * (os.cpu_count() or limits.threads))


def forbid_forks() -> None:
    """Installs a seccomp filter that forbids new processes. Requires no_new_privs. Raises OSError."""
    if (machine := _MACHINES.get((os.uname().machine, struct.calcsize("P")))) is None:
        raise OSError(errno.ENOSYS, "system call numbers are unknown for this CPU architecture")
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
    code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *instruction) for instruction in program))
    call("prctl", _SET_SECCOMP, _MODE_FILTER, struct.pack("HP", len(program), ctypes.addressof(code)), 0, 0)


def _try_step(step: Callable[[], object]) -> bool:
    try:
        step()
    except OSError:
        return False
    return True


def _unshare_network_rootless() -> None:
    user, group = os.geteuid(), os.getegid()
    call("unshare", _NEW_USERS | _NEW_NETWORK)
    for name, content in (("setgroups", "deny"), ("uid_map", f"{user} {user} 1"), ("gid_map", f"{group} {group} 1")):
        Path("/proc/self", name).write_bytes(content.encode())


def _close_all_but(descriptors: Collection[int]) -> None:
    """Closes other descriptors, and sends the standard streams to /dev/null so that no query data is logged."""
    nowhere = os.open(os.devnull, os.O_RDWR)
    for stream in range(3):
        os.dup2(nowhere, stream)
    first = 3
    for descriptor in (*sorted(descriptors), os.sysconf("SC_OPEN_MAX")):
        os.closerange(first, descriptor)
        first = descriptor + 1


def _lower_limit(kind: int, most: int) -> None:
    _, hard = resource.getrlimit(kind)
    most = most if hard == resource.RLIM_INFINITY else min(most, hard)
    resource.setrlimit(kind, (most, most))


def _lower_priority() -> None:
    """Lowers the CPU priority. The I/O priority follows it unless it was set separately."""
    os.nice(NICE)  # first, because the next call may be missing or refused
    os.sched_setscheduler(0, os.SCHED_BATCH, os.sched_param(0))


def _switch_to_unique_uid() -> None:
    """Switches to a Unix user ID that is unique to this worker. Requires root.

    If a container provides too few user IDs for that, it switches to the user `nobody`.
    """
    os.setgroups([])
    user = NOBODY
    with suppress(OSError):
        os.chown(".", FIRST_USER + os.getpid(), -1)
        user = FIRST_USER + os.getpid()
    os.chown(".", user, user)
    _lower_limit(resource.RLIMIT_NPROC, THREADS_MAX)  # it counts for a whole user, so only here is it safe to set
    os.setresgid(user, user, user)
    os.setresuid(user, user, user)


def _drop_privileges() -> None:
    call("prctl", _SET_NO_NEW_PRIVILEGES, 1, 0, 0, 0)
    with suppress(OSError):  # a service manager that forbids the call has left no capabilities either
        call("capset", (ctypes.c_uint32 * 2)(_CAPABILITIES_VERSION, 0), (ctypes.c_uint32 * 6)())
