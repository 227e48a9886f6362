"""Runs Python on another processor under qemu-user, without root and without changing the machine.

The environment's `bin/python` is a script that starts the emulator. Python takes that script for `sys.executable`, so
child processes are emulated too, and binfmt_misc is not needed.
"""

import platform
import shlex
import shutil
import sys
from dataclasses import dataclass
from pathlib import Path

from tools.matrix.outcomes import NotRun, run

VERSION = f"{sys.version_info.major}.{sys.version_info.minor}"
INTERPRETER = f"bin/python{VERSION}"
LIBRARY = f"lib/python{VERSION}"
GLIBC = "2.34"


@dataclass(frozen=True, slots=True, kw_only=True)
class Processor:
    machine: str
    """The name that uname prints."""
    model: str
    """The value of qemu's `-cpu`."""
    conda_platform: str = ""
    """conda-forge's name for it. It is empty if this machine's own Python serves."""

    def find_emulator(self) -> str:
        """Raises NotRun."""
        if platform.machine() != "x86_64":
            raise NotRun("it exchanges data with x86-64, which this machine is not")
        if not (program := shutil.which(f"qemu-{self.machine}")):
            raise NotRun(f"qemu-{self.machine} is missing; install qemu-user")
        return program


PROCESSORS = {
    "arm64": Processor(machine="aarch64", model="cortex-a72", conda_platform="linux-aarch64"),  # ARMv8.0
    "noavx": Processor(machine="x86_64", model="Nehalem"),  # x86-64-v2: SSE4.2, but no AVX, AES-NI or CLMUL
}


def install_python(processor: Processor, prefix: Path) -> None:
    """Installs conda-forge's Python and C library for a foreign processor into `prefix`. Raises Failed, NotRun."""
    if not shutil.which("micromamba"):
        raise NotRun("micromamba is missing, which installs conda-forge's Python")
    shutil.rmtree(prefix, ignore_errors=True)
    source = ("--override-channels", "--channel", "conda-forge", "--platform", processor.conda_platform)
    # The build string excludes the free-threaded interpreter, which dwd refuses.
    python = f"python={VERSION}.*=*_cp{VERSION.replace('.', '')}"
    libraries = ("libstdcxx", f"sysroot_{processor.conda_platform}={GLIBC}")
    create = ("micromamba", "create", "--yes", "--quiet", "--no-pyc", "--prefix", prefix)
    run("env", f"CONDA_OVERRIDE_GLIBC={GLIBC}", *create, *source, python, *libraries)


def write_launcher(processor: Processor, prefix: Path, python: Path) -> None:
    """Makes `python` the interpreter of a virtual environment, which emulates the Python under `prefix`."""
    interpreter = prefix / INTERPRETER
    root = prefix / f"{processor.machine}-conda-linux-gnu" / "sysroot" if processor.conda_platform else "/"
    words = (processor.find_emulator(), "-cpu", processor.model, "-L", root, "-0", python, interpreter)
    python.parent.mkdir(parents=True, exist_ok=True)
    python.write_text(f'#!/bin/sh\nexec {shlex.join(map(str, words))} "$@"\n')
    python.chmod(0o755)
    (python.parents[1] / "pyvenv.cfg").write_text(
        f"home = {interpreter.parent}\ninclude-system-site-packages = false\n"
    )
