"""Builds a virtual environment from wheels, without pip or a network.

The environment is built in a temporary directory, and runs only after it is moved to its final path. Only importable
files are unpacked, because dwd does not need the scripts, headers and data files of its libraries. Every function is
safe to repeat, and may raise OSError.
Source: PEP 405 (pyvenv.cfg), and the PyPA's "Binary distribution format".
"""

import importlib.metadata
import os
import platform
import shutil
import subprocess
import sys
import zipfile
from collections.abc import Iterable, Sequence
from pathlib import Path, PurePosixPath

from packaging.requirements import Requirement
from packaging.tags import sys_tags
from packaging.utils import canonicalize_name, parse_wheel_filename

from dwd.base.errors import Corrupt, InvalidArgument, SafetyRefused, VersionRefused
from dwd.base.releases import Release
from dwd.runtime import portable

COMPILE_SECONDS = 1_800.0
ASK_SECONDS = 120.0
SAID_CHARACTERS_MAX = 500
_PACKAGES = f"lib/python{sys.version_info.major}.{sys.version_info.minor}/site-packages"
_SCRIPT = "#!{python} -P\nimport sys\n\nfrom {module} import {function}\n\nsys.exit({function}())\n"


def require_compatible_wheels(wheel_names: Iterable[str]) -> None:
    """Raises VersionRefused for a wheel that was built for another machine or another Python."""
    supported = set(sys_tags())
    for name in wheel_names:
        if supported.isdisjoint(parse_wheel_filename(name)[3]):
            raise VersionRefused(
                "slot.wrong_platform",
                f"{name} does not run on Python {platform.python_version()} for {platform.machine()}",
                hint="use the artifact packed for this platform",
            )


def require_trusted_owner(environment: Path) -> None:
    """Raises SafetyRefused unless root or the current user owns the environment.

    The installer runs the environment's code, usually as root, so no other user may be able to change that code.
    """
    if portable.exists(environment) and (owner := environment.stat().st_uid) not in {0, os.geteuid()}:
        raise SafetyRefused(
            "slot.foreign",
            f"{environment} is owned by user {owner}, who could modify its code",
            hint="install the release again as root, and specify that environment",
        )


def find_site_packages(environment: Path) -> Path:
    """Returns where another environment keeps its packages. Raises InvalidArgument, SafetyRefused."""
    require_trusted_owner(environment)
    packages = environment.resolve() / _PACKAGES
    if not portable.is_dir(packages):
        hint = "specify a virtual environment with the same Python version"
        raise InvalidArgument("slot.no_libraries", f"{packages} not found", hint=hint)
    return packages


def create(root: Path, libraries: Path | None) -> None:
    """Creates an empty virtual environment that uses this process's Python.

    `libraries` is another site-packages directory, which is searched after the new environment's own.
    """
    base = Path(sys.executable).resolve()
    (root / _PACKAGES).mkdir(parents=True, exist_ok=True)
    (root / "bin").mkdir(exist_ok=True)
    (root / "pyvenv.cfg").write_text(f"home = {base.parent}\ninclude-system-site-packages = false\n")
    for link, target in ((root / "bin" / "python", base), (root / "lib64", Path("lib"))):
        link.unlink(missing_ok=True)
        link.symlink_to(target)
    shared = root / _PACKAGES / "libraries.pth"
    shared.unlink(missing_ok=True)
    if libraries is not None:
        shared.write_text(f"{libraries}\n")


def unpack(wheel: Path, root: Path) -> None:
    """Extracts a wheel's importable files into the environment. Raises Corrupt."""
    try:
        with zipfile.ZipFile(wheel) as archive:
            for entry in archive.infolist():
                if entry.is_dir() or (relative_path := _resolve_install_path(entry.filename)) is None:
                    continue
                target = root / _PACKAGES / relative_path
                target.parent.mkdir(parents=True, exist_ok=True)
                with archive.open(entry) as source, target.open("wb") as out:
                    shutil.copyfileobj(source, out)
                if entry.external_attr >> 16 & 0o100:
                    target.chmod(0o755)
    except zipfile.BadZipFile as error:
        raise Corrupt(
            "slot.bad_wheel", f"{wheel.name} is not a valid wheel: {error}", hint="pack the artifact again"
        ) from error


def _resolve_install_path(name: str) -> PurePosixPath | None:
    """Returns a wheel entry's path under site-packages, or None if the entry is not installed."""
    path = PurePosixPath(name)
    if path.is_absolute() or ".." in path.parts or not path.parts:
        raise zipfile.BadZipFile(f"{name!r} points outside the wheel")
    if not path.parts[0].endswith(".data"):
        return path
    return PurePosixPath(*path.parts[2:]) if path.parts[1:2] in {("purelib",), ("platlib",)} else None


def finish_environment(root: Path, home: Path, release: Release, libraries: Path | None) -> None:
    """Completes and tests the environment in `root`. Its scripts refer to `home`, where it will be moved.

    Raises InvalidArgument if the release cannot run.
    """
    own = _find_dwd_distribution([root / _PACKAGES, *filter(None, [libraries])])
    for entry in own.entry_points.select(group="console_scripts"):
        script = root / "bin" / entry.name
        script.write_text(_SCRIPT.format(python=home / "bin" / "python", module=entry.module, function=entry.attr))
        script.chmod(0o755)
    # The daemon may not write here, and would compile at every start. Some libraries hold files that do not compile.
    _run_python(root, ["-m", "compileall", "-qq", str(root / _PACKAGES)], COMPILE_SECONDS)
    if (reported := query_release(root)) != release:
        raise InvalidArgument(
            "slot.broken", f"the wheel of {release} contains release {reported}", hint="pack the artifact again"
        )


def _find_dwd_distribution(searched: Sequence[Path]) -> importlib.metadata.Distribution:
    """Returns dwd's distribution after checking that all its dependencies are present.

    Starting the daemon would not reveal a missing one. It imports some libraries only on first use, maybe days later.
    """
    packages = reversed(list(importlib.metadata.distributions(path=list(map(str, searched)))))
    present = {str(canonicalize_name(package.name)): package for package in packages}
    waiting, seen = [Requirement("dwd")], set()
    while waiting:
        requirement = waiting.pop()
        package = present.get(canonicalize_name(requirement.name))
        if package is None or not requirement.specifier.contains(package.version, prereleases=True):
            hint = "pack the wheels of all dependencies, or use installed ones with --libraries"
            raise InvalidArgument("slot.incomplete", f"the release requires {requirement}, which is missing", hint=hint)
        if package.name not in seen:
            seen.add(package.name)
            needs = map(Requirement, package.requires or ())
            waiting += [need for need in needs if need.marker is None or need.marker.evaluate({"extra": ""})]
    return present["dwd"]


def query_release(root: Path) -> Release:
    """Returns the release that `dwd --version` prints in the environment. Raises InvalidArgument if that fails."""
    result = _run_python(root, [str(root / "bin" / "dwd"), "--version"], ASK_SECONDS)
    if result.returncode != 0:
        stderr = result.stderr.strip()[-SAID_CHARACTERS_MAX:]
        raise InvalidArgument(
            "slot.broken", f"cannot run dwd in {root}: {stderr}", hint="use another build of the release"
        )
    return Release.parse(result.stdout.strip().removeprefix("dwd "))


def _run_python(root: Path, arguments: Sequence[str], seconds: float) -> subprocess.CompletedProcess[str]:
    command = [str(root / "bin" / "python"), "-I", *arguments]
    try:
        return subprocess.run(command, capture_output=True, text=True, check=False, timeout=seconds)  # noqa: S603
    except (OSError, subprocess.TimeoutExpired) as error:
        hint = "use a virtual environment with dwd installed"
        raise InvalidArgument("slot.broken", f"cannot run Python in {root}: {error}", hint=hint) from error
