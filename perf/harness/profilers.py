"""Looks at running processes with `perf` and `py-spy`. Where `perf` is missing or not allowed, nothing is found."""

import contextlib
import os
import shutil
import signal
import subprocess
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path

EVENTS = {
    "raw_syscalls:sys_enter": "system calls",
    "syscalls:sys_enter_fsync": "fsyncs",
    "syscalls:sys_enter_fdatasync": "fsyncs",
    "page-faults": "page faults",
}
PYTHON, NATIVE, KERNEL = SHARES = ("Python", "C", "kernel")
END_SECONDS = 60.0


@contextlib.contextmanager
def traced(pids: Iterable[int], folder: Path) -> Iterator[Counter[str]]:
    """Count the `EVENTS` that happen inside."""
    found: Counter[str] = Counter()
    output = folder / "perf.stat"
    with _perf(pids, "stat", "-x", ",", "-e", ",".join(EVENTS), "-o", str(output)) as ran:
        yield found
    for line in output.read_text().splitlines() if ran else ():
        value, *fields = line.split(",")
        if value.isdigit() and fields[1] in EVENTS:
            found[EVENTS[fields[1]]] += int(value)


@contextlib.contextmanager
def sampled(pids: Iterable[int], folder: Path) -> Iterator[Counter[str]]:
    """Count the samples that fall into each of `SHARES`: the interpreter, all other libraries, and the kernel."""
    found: Counter[str] = Counter()
    output = str(folder / "perf.data")
    options = ("-e", "cpu-clock", "-F", "999", "--no-buildid", "--no-bpf-event", "-o", output)
    with _perf(pids, "record", *options) as ran:
        yield found
    if ran:
        command = ("perf", "script", "-i", output, "-F", "ip,dso")
        for line in subprocess.run(command, capture_output=True, text=True, check=False).stdout.splitlines():
            library = Path(line.partition("(")[2]).name
            interpreter = library.startswith(("python", "libpython"))
            found[PYTHON if interpreter else KERNEL if library.startswith("[kernel") else NATIVE] += 1


@contextlib.contextmanager
def flames(graphs: Mapping[int, Path]) -> Iterator[None]:
    """Write a flame graph of each process, of whichever thread holds the interpreter's lock."""
    with contextlib.ExitStack() as ending:
        for pid, path in graphs.items():
            command = ("py-spy", "record", "--nonblocking", "--gil", "--function", "-r", "200", "-o", str(path))
            ending.callback(_interrupt, subprocess.Popen((*command, "-p", str(pid)), stdout=subprocess.DEVNULL))
        yield


@contextlib.contextmanager
def _perf(pids: Iterable[int], *arguments: str) -> Iterator[bool]:
    """Run `perf` on the processes, and yield whether it works once it has said that it is attached."""
    if shutil.which("perf") is None:
        yield False
        return
    (orders, ordering), (answers, answering) = os.pipe(), os.pipe()
    os.write(ordering, b"enable\n")
    command = ("perf", *arguments, "--delay=-1", f"--control=fd:{orders},{answering}", "-p", ",".join(map(str, pids)))
    process = subprocess.Popen(command, pass_fds=(orders, answering), stderr=subprocess.DEVNULL)
    os.close(answering)
    try:
        yield bool(os.read(answers, 16))
    finally:
        _interrupt(process)
        for descriptor in (orders, ordering, answers):
            os.close(descriptor)


def _interrupt(process: subprocess.Popen[bytes]) -> None:
    process.send_signal(signal.SIGINT)
    try:
        process.wait(END_SECONDS)
    finally:
        process.kill()
