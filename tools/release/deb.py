"""Writes two Debian packages: `dwd-RELEASE` holds one slot, and `dwd` the service, its settings and the commands.

    python -m tools.release.deb DIRECTORY

Releases are installed side by side, as kernels are. So an upgrade of `dwd` takes no file from a running daemon, and
the way back stays open. `dwd` pre-depends on the slot, so that a node without the right Python keeps its commands.
Source: deb(5), deb-control(5).
"""

import gzip
import os
import re
import shutil
import subprocess
import sys
import tempfile
from email.utils import formatdate
from pathlib import Path
from string import Template

from dwd.base.releases import THIS
from tools.man import man_pages
from tools.release import wheels
from tools.release.wheels import ROOT

DEBIAN = ROOT / "deploy" / "debian"
SLOT = Path(f"/opt/dwd/slots/{THIS}")
PYTHON = Path(f"/usr/bin/python{sys.version_info.major}.{sys.version_info.minor}")
MAINTAINER = os.environ.get("DEBEMAIL", "The dwd authors <dwd@example.org>")
FILES = {
    "etc/dwd/dwd.toml": "deploy/dwd.toml",
    "etc/apt/apt.conf.d/01dwd-keep-releases": "deploy/debian/keep-releases.conf",
    "lib/systemd/system/dwd.service": "deploy/systemd/dwd.service",
    "usr/lib/sysusers.d/dwd.conf": "deploy/systemd/dwd.sysusers",
    "usr/lib/tmpfiles.d/dwd.conf": "deploy/systemd/dwd.tmpfiles",
}
"""What the package `dwd` installs, and where each file comes from."""
COPYRIGHT = f"Copyright 2026 {MAINTAINER}\n\nLicensed under Apache-2.0: see /usr/share/common-licenses/Apache-2.0.\n"


def main() -> None:
    if shutil.which("dpkg-deb") is None:
        sys.exit("dpkg-deb is missing: build the packages on the Debian or Ubuntu that they are for")
    out = Path(sys.argv[1]).absolute()
    os.umask(0o022)
    wheels.build(out)
    with tempfile.TemporaryDirectory() as folder:
        scratch = Path(folder)
        needed = [out / wheels.WHEEL, *wheels.fetch_dependencies(out / wheels.LOCK, scratch / "wheels")]
        stage_slot(scratch / "slot", needed)
        stage_service(scratch / "dwd")
        for part, package in (("slot", f"dwd-{THIS}"), ("dwd", "dwd")):
            describe(scratch / part, part, package)
            subprocess.run(["dpkg-deb", "--root-owner-group", "-Zxz", "-z1", "-b", scratch / part, out], check=True)


def stage_slot(root: Path, needed: list[Path]) -> None:
    slot = root / SLOT.relative_to("/")
    wheels.make_slot(needed, slot, SLOT)
    _write(root / f"usr/share/doc/dwd-{THIS}/sbom.cdx.json", wheels.sbom_of(slot))
    # The path of this process's Python means nothing on a node. slot.postinst replaces both with the node's own.
    (slot / "bin" / "python").unlink()
    (slot / "bin" / "python").symlink_to(PYTHON)
    (slot / "pyvenv.cfg").write_text(f"home = {PYTHON.parent}\ninclude-system-site-packages = false\n")


def stage_service(root: Path) -> None:
    for place, source in FILES.items():
        _write(root / place, (ROOT / source).read_bytes())
    (root / "usr/bin").mkdir(parents=True)
    for command in ("dwd", "dwctl"):
        (root / "usr/bin" / command).symlink_to(SLOT / "bin" / command)
    for name, page in man_pages().items():
        _write(root / f"usr/share/man/man1/{name}.gz", gzip.compress(page.encode(), mtime=0))
    _write(root / "DEBIAN/conffiles", "".join(f"/{place}\n" for place in FILES if place.startswith("etc/")).encode())


def describe(root: Path, part: str, package: str) -> None:
    """Adds the control file and the scripts of deploy/debian/PART.*, and what every package has in its documents."""
    changes = f"{package} ({THIS}) stable; urgency=medium\n\n  * See NEWS.gz.\n\n -- {MAINTAINER}  {formatdate()}\n"
    documents = root / "usr/share/doc" / package
    _write(documents / "copyright", COPYRIGHT.encode())
    _write(documents / "changelog.gz", gzip.compress(changes.encode(), mtime=0))
    _write(documents / "NEWS.gz", gzip.compress((ROOT / "CHANGELOG.md").read_bytes(), mtime=0))
    control = Template((DEBIAN / f"{part}.control").read_text()).substitute(
        release=THIS,
        maintainer=MAINTAINER,
        python=PYTHON.name,
        ldap=f", {_find_libldap()}" if any(root.rglob("_ldap.*.so")) else "",
        architecture=subprocess.check_output(["dpkg", "--print-architecture"], text=True).strip(),
        size_kib=sum(path.lstat().st_size // 1024 + 1 for path in root.rglob("*")),
    )
    _write(root / "DEBIAN/control", control.encode())
    for name in ("postinst", "prerm", "postrm"):
        if (script := DEBIAN / f"{part}.{name}").exists():
            _write(root / "DEBIAN" / name, script.read_bytes(), mode=0o755)


def _find_libldap() -> str:
    """Returns the package of the libldap that this system links to. Its name and ABI differ between releases."""
    depends = subprocess.check_output(["dpkg-query", "--show", "--showformat=${Depends}", "libldap-dev"], text=True)
    return str(re.findall(r"libldap-?\d[\w.-]*", depends)[0])


def _write(path: Path, content: bytes, *, mode: int = 0o644) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(content)
    path.chmod(mode)


if __name__ == "__main__":
    main()
