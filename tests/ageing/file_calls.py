"""Records the file reads and writes of a run's processes, with a preloaded library.

The kernel's own counters do not tell files apart. strace does, but it stops a process at every system call. Four nodes
then lose their leaders, and the retries of their workers outweigh the I/O that is to be measured.
"""

import subprocess
from collections.abc import Collection, Iterator
from contextlib import contextmanager
from pathlib import Path

SOURCE = Path(__file__).resolve().with_name("startup") / "file_calls.c"
SWITCH = "file-calls"
"""A file of one byte, which each process maps. The library appends to the log of the same name while the byte is 1."""


def add_recorder(directory: Path, env: dict[str, str]) -> dict[str, str]:
    """Returns `env` with the variables that let `record_file_calls` see a process and its children."""
    switch, library = directory / SWITCH, directory / "file_calls.so"
    switch.write_bytes(b"\0")
    subprocess.run(["cc", "-shared", "-fPIC", "-o", library, SOURCE, "-ldl"], check=True)
    return env | {"AGEING_FILE_CALLS": str(switch), "LD_PRELOAD": f"{library} {env.get('LD_PRELOAD', '')}"}


@contextmanager
def record_file_calls(directory: Path, pids: Collection[int]) -> Iterator[list[tuple[str, Path]]]:
    """Fills the list with ("read" or "write", relative path) for each call of `pids` on a file below `directory`."""
    log, calls = directory / f"{SWITCH}.log", []
    log.write_bytes(b"")
    _set_switch(directory, is_on=True)
    try:
        yield calls
    finally:
        _set_switch(directory, is_on=False)
    for line in log.read_text().split("\n")[:-1]:
        pid, verb, path = line.split(" ", 2)
        if int(pid) in pids and Path(path).is_relative_to(directory):
            calls.append((verb, Path(path).relative_to(directory)))


def _set_switch(directory: Path, *, is_on: bool) -> None:
    with (directory / SWITCH).open("r+b") as stream:  # truncating it would crash the processes that map it
        stream.write(bytes([is_on]))
