"""Builds the wheel and the sdist of this tree, and fetches the locked wheels that it needs to run."""

import os
import subprocess
import sys
from pathlib import Path

from dwd.base.releases import THIS
from dwd.features.upgrade.slots import environment

ROOT = Path(__file__).resolve().parents[2]
WHEEL = f"dwd-{THIS}-py3-none-any.whl"
LOCK = f"dwd-{THIS}.lock"


def build(out: Path) -> None:
    """Writes the sdist, the wheel and the lock of its dependencies. The same tree always gives the same bytes."""
    python("-m", "hatchling", "build", "--directory", str(out))
    (out / LOCK).write_bytes(python("tools/lock.py", "--runtime"))


def fetch_dependencies(lock: Path, out: Path) -> list[Path]:
    """Returns their wheels, for this Python and this machine. pip checks every hash. LDAP=1 adds that extra."""
    options = ("--quiet", "--disable-pip-version-check", "--require-hashes", "--no-deps", "--only-binary", ":all:")
    python("-m", "pip", "download", *options, "--requirement", str(lock), "--dest", str(out))
    if os.environ.get("LDAP") == "1":
        compile_ldap(out)
    return sorted(out.glob("*.whl"))


def compile_ldap(out: Path) -> None:
    """Writes the wheels of the extra `ldap`, which link to this system's libldap."""
    options = ("--quiet", "--disable-pip-version-check", "--require-hashes", "--no-build-isolation")
    python("-m", "pip", "wheel", *options, "--requirement", "requirements-ldap.lock", "--wheel-dir", str(out))


def make_slot(wheels: list[Path], root: Path, home: Path) -> None:
    """Makes a slot in `root` as `dwd slot install` does. It will be used at `home`."""
    environment.create(root, None)
    for wheel in wheels:
        environment.unpack(wheel, root)
    environment.finish_environment(root, home, THIS, None)


def sbom_of(slot: Path) -> bytes:
    """Returns the CycloneDX document of what a slot holds. Only its own Python can tell the libraries in its wheels."""
    command = [slot / "bin" / "python", "-I", Path(__file__).with_name("sbom.py")]
    return subprocess.run(command, stdout=subprocess.PIPE, check=True).stdout


def python(*arguments: str) -> bytes:
    """Returns what this interpreter prints for the arguments, in the root of the tree."""
    return subprocess.run([sys.executable, *arguments], cwd=ROOT, stdout=subprocess.PIPE, check=True).stdout
