"""Runs Debian's Python on another processor under qemu-user, without root and without changing the machine.

The environment's `bin/python` is a script that starts the emulator. Python takes that script for `sys.executable`, so
child processes are emulated too, and binfmt_misc is not needed.
"""

from __future__ import annotations

import platform
import shlex
import shutil
import tempfile
from dataclasses import dataclass
from pathlib import Path

from tools.matrix.outcomes import NotRun, run

INTERPRETER = "usr/bin/python3.11"
LIBRARY = "lib/python3.11"
PACKAGES = ("python3.11", "libstdc++6")


@dataclass(frozen=True, slots=True, kw_only=True)
class Processor:
    machine: str
    """The name that uname prints."""
    model: str
    """The value of qemu's `-cpu`."""
    foreign_architecture: str = ""
    """Debian's name for it. It is empty if this machine's own Python serves."""

    def find_emulator(self) -> str:
        """Raises NotRun."""
        if platform.machine() != "x86_64":
            raise NotRun("it exchanges data with x86-64, which this machine is not")
        if not (program := shutil.which(f"qemu-{self.machine}")):
            raise NotRun(f"qemu-{self.machine} is missing; install qemu-user")
        return program


PROCESSORS = {
    "arm64": Processor(machine="aarch64", model="cortex-a72", foreign_architecture="arm64"),  # ARMv8.0
    "noavx": Processor(machine="x86_64", model="Nehalem"),  # x86-64-v2: SSE4.2, but no AVX, AES-NI or CLMUL
}


def unpack_python(architecture: str, root: Path) -> None:
    """Unpacks Python and its libraries from this machine's apt sources into `root`. Raises Failed."""
    shutil.rmtree(root, ignore_errors=True)
    root.mkdir(parents=True)
    with tempfile.TemporaryDirectory(prefix="apt-", dir=root) as name:
        state = Path(name)
        for folder in ("lists", "archives"):
            (state / folder / "partial").mkdir(parents=True)
        (state / "status").touch()
        # The machine's hooks would act on the machine's own package cache.
        (state / "apt.conf").write_text(
            "#clear APT::Update;\n#clear DPkg;\n#clear APT::Architectures;\n"
            f'APT {{ Architecture "{architecture}"; Architectures {{ "{architecture}"; }}; }};\n'
            f'Dir {{ State "{state}"; State::status "{state}/status"; Cache "{state}"; Log "{state}"; }};\n'
        )
        apt = ("apt-get", "--config-file", state / "apt.conf", "--yes")
        run(*apt, "update")
        run(*apt, "install", "--download-only", "--no-install-recommends", *PACKAGES)
        for package in state.glob("archives/*.deb"):
            run("dpkg-deb", "--extract", package, root)
    for link in list(root.rglob("*")):
        if link.is_symlink() and (target := link.readlink()).is_absolute():
            link.unlink()
            link.symlink_to(root / target.relative_to("/"))


def write_launcher(processor: Processor, root: Path, python: Path) -> None:
    """Makes `python` the interpreter of a virtual environment, which emulates the Python under `root`."""
    interpreter = root / INTERPRETER
    words = (processor.find_emulator(), "-cpu", processor.model, "-L", root, "-0", python, interpreter)
    python.parent.mkdir(parents=True, exist_ok=True)
    python.write_text(f'#!/bin/sh\nexec {shlex.join(map(str, words))} "$@"\n')
    python.chmod(0o755)
    (python.parents[1] / "pyvenv.cfg").write_text(
        f"home = {interpreter.parent}\ninclude-system-site-packages = false\n"
    )
