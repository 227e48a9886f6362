"""Builds the wheel, and installs it with the newest or the lowest dependencies. Everything is kept in dist/matrix.

uv resolves the dependencies, because pip cannot choose the lowest versions.
"""

from __future__ import annotations

import shutil
import sys
from functools import cached_property
from pathlib import Path

from tools.matrix.emulation import LIBRARY, PROCESSORS, unpack_python, write_launcher
from tools.matrix.outcomes import NotRun, run

ROOT = Path(__file__).resolve().parents[2]
KEPT = ROOT / "dist" / "matrix"
DEBIAN, DEBIAN_PYTHON = "3.11", Path("/usr/bin/python3.11")
PYTHONS = (DEBIAN, "3.12", "3.13", "3.14")
RESOLUTIONS = {"newest": "highest", "lowest": "lowest-direct"}
UV = "uv>=0.12,<0.13"


class Environments:
    """Prepares each environment once a run. With `offline` it downloads nothing, and replaces only the wheel."""

    def __init__(self, *, offline: bool) -> None:
        self._offline = offline
        self._ready: set[Path] = set()

    def python(self, version: str, dependencies: str) -> Path:
        """Returns an interpreter that has the wheel installed. Raises Failed, NotRun."""
        folder = KEPT / f"{version}-{dependencies}"
        python, resolved = folder / "bin" / "python", folder / "resolved.txt"
        if folder in self._ready:
            return python
        if not self._offline:
            base = _interpreter(version)
            resolved.unlink(missing_ok=True)
            run(self._uv, "venv", "--quiet", "--allow-existing", "--python", base, folder)
            # The wheel's own requirements would count as indirect, and so would not be the lowest.
            wanted = ("--resolution", RESOLUTIONS[dependencies], "--requirements", ROOT / "pyproject.toml")
            run(self._uv, "pip", "install", "--python", python, "--exact", "--upgrade", "--only-binary=:all:", *wanted)
            resolved.write_text(run(self._uv, "pip", "freeze", "--python", python) + "\n")
        elif not resolved.exists():
            raise NotRun("its environment is not prepared; run once with --prepare")
        run(self._uv, "pip", "install", "--python", python, "--offline", "--no-deps", "--reinstall", self._wheel)
        run(self._uv, "pip", "check", "--python", python)
        self._ready.add(folder)
        return python

    def emulated_python(self, name: str) -> Path:
        """Returns an interpreter on that processor, with the wheel and the image's dependencies. Raises as `python`."""
        processor, folder, native = PROCESSORS[name], KEPT / name, _interpreter(DEBIAN)
        python, resolved, packages = folder / "bin/python", folder / "resolved.txt", folder / LIBRARY / "site-packages"
        root = folder / "root" if processor.foreign_architecture else Path("/")
        write_launcher(processor, root, python)
        target = ("--python", native, "--target", packages, f"--python-platform={processor.machine}-manylinux_2_36")
        if not self._offline:
            resolved.unlink(missing_ok=True)
            if processor.foreign_architecture:
                unpack_python(processor.foreign_architecture, root)
            lock = folder / "runtime.lock"
            lock.write_text(run(sys.executable, ROOT / "tools" / "lock.py", "--runtime") + "\n")
            run(self._uv, "pip", "sync", *target, "--require-hashes", "--only-binary=:all:", lock)
            lock.rename(resolved)
        elif not resolved.exists():
            raise NotRun("its environment is not prepared; run once with --prepare")
        run(self._uv, "pip", "install", *target, "--offline", "--no-deps", "--reinstall", self._wheel)
        # Bytecode is the same on every processor, and the emulator would take minutes to compile it.
        run(native, "-m", "compileall", "-q", "-x", "/(site-packages/[^/]+/tests|usr/share)/", folder)
        return python

    @cached_property
    def _wheel(self) -> Path:
        folder = KEPT / "wheel"
        shutil.rmtree(folder, ignore_errors=True)
        run(sys.executable, "-m", "pip", "wheel", "--no-index", "--no-deps", "--no-build-isolation", "-w", folder, ROOT)
        return next(folder.glob("dwd-*.whl"))

    @cached_property
    def _uv(self) -> Path:
        program = KEPT / "uv" / "bin" / "uv"
        if not program.exists():
            run(sys.executable, "-m", "pip", "install", "--only-binary=:all:", "--upgrade", "-t", KEPT / "uv", UV)
        return program


def needs_micromamba(version: str) -> bool:
    return version != DEBIAN and not _conda_python(version).exists()


def _conda_python(version: str) -> Path:
    return KEPT / f"python-{version}" / "bin" / "python"


def _interpreter(version: str) -> Path:
    if version == DEBIAN:
        if not DEBIAN_PYTHON.exists():
            raise NotRun(f"there is no {DEBIAN_PYTHON}, which Debian 12 has")
        return DEBIAN_PYTHON
    python = _conda_python(version)
    if needs_micromamba(version):
        shutil.rmtree(python.parents[1], ignore_errors=True)
        channel = ("--override-channels", "--channel", "conda-forge")
        # The build string excludes the free-threaded interpreter, which dwd refuses.
        package = f"python={version}.*=*_cp{version.replace('.', '')}" if version >= "3.13" else f"python={version}"
        run("micromamba", "create", "--yes", "--quiet", "--prefix", python.parents[1], *channel, package)
    return python
