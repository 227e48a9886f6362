"""Builds the wheel, and installs it with the newest or the lowest dependencies. Everything is kept in dist/matrix.

uv resolves the dependencies, because pip cannot choose the lowest versions.
"""

import shutil
import sys
from functools import cached_property
from pathlib import Path

from tools.matrix.emulation import GLIBC, LIBRARY, PROCESSORS, install_python, write_launcher
from tools.matrix.outcomes import NotRun, run

ROOT = Path(__file__).resolve().parents[2]
KEPT = ROOT / "dist" / "matrix"
RESOLUTIONS = {"newest": "highest", "lowest": "lowest-direct"}
UV = "uv>=0.12,<0.13"


class Environments:
    """Prepares each environment once a run. With `offline` it downloads nothing, and replaces only the wheel."""

    def __init__(self, *, offline: bool) -> None:
        self._offline = offline
        self._ready: set[Path] = set()

    def python(self, dependencies: str) -> Path:
        """Returns an interpreter that has the wheel installed. Raises Failed, NotRun."""
        folder = KEPT / dependencies
        python, resolved = folder / "bin" / "python", folder / "resolved.txt"
        if folder in self._ready:
            return python
        if not self._offline:
            resolved.unlink(missing_ok=True)
            run(self._uv, "venv", "--quiet", "--allow-existing", "--python", sys.executable, folder)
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
        processor, folder = PROCESSORS[name], KEPT / name
        python, resolved, packages = folder / "bin/python", folder / "resolved.txt", folder / LIBRARY / "site-packages"
        prefix = folder / "root" if processor.conda_platform else Path(sys.base_prefix)
        write_launcher(processor, prefix, python)
        platform = f"{processor.machine}-manylinux_{GLIBC.replace('.', '_')}"
        target = ("--python", sys.executable, "--target", packages, "--python-platform", platform)
        if not self._offline:
            resolved.unlink(missing_ok=True)
            if processor.conda_platform:
                install_python(processor, prefix)
            lock = folder / "runtime.lock"
            lock.write_text(run(sys.executable, ROOT / "tools" / "lock.py", "--runtime") + "\n")
            run(self._uv, "pip", "sync", *target, "--require-hashes", "--only-binary=:all:", lock)
            lock.rename(resolved)
        elif not resolved.exists():
            raise NotRun("its environment is not prepared; run once with --prepare")
        run(self._uv, "pip", "install", *target, "--offline", "--no-deps", "--reinstall", self._wheel)
        # Bytecode is the same on every processor, and the emulator would take minutes to compile it.
        run(sys.executable, "-m", "compileall", "-q", "-x", "/(site-packages/[^/]+/tests|share)/", folder)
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
