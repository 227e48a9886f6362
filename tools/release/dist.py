"""Writes the files of a release into a directory, and signs them if it is given a key. See docs/development.md.

python -m tools.release.dist DIRECTORY [--key FILE]
"""

import argparse
import hashlib
import platform
import sys
import tempfile
from pathlib import Path

from dwd.base.releases import THIS
from dwd.features.upgrade.slots.artefact import pack
from dwd.net.keys.signing_keys import read_signing_key
from tools.release import wheels

SUMS = "SHA256SUMS"
PLATFORM = f"cp{sys.version_info.major}{sys.version_info.minor}-{platform.machine()}"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("out", type=Path)
    parser.add_argument("--key", type=Path, help="from `dwd slot keygen`; without it nothing is signed")
    asked = parser.parse_args()
    if asked.key and asked.key.resolve().is_relative_to(wheels.ROOT):
        parser.error(f"{asked.key} lies in the tree, and the sdist would publish it: keep it elsewhere")
    out, key = asked.out.absolute(), asked.key and read_signing_key(asked.key, keygen="dwd slot keygen")
    wheels.build(out)
    with tempfile.TemporaryDirectory() as scratch:
        needed = [out / wheels.WHEEL, *wheels.fetch_dependencies(out / wheels.LOCK, Path(scratch, "wheels"))]
        slot = Path(scratch, "slot")
        wheels.make_slot(needed, slot, slot)
        (out / f"dwd-{THIS}.cdx.json").write_bytes(wheels.sbom_of(slot))
        if key:
            pack(needed, out / f"dwd-{THIS}-{PLATFORM}.slot", key.sign)
    sums = checksums(out)
    (out / SUMS).write_bytes(sums)
    signature = out / f"{SUMS}.sig"
    if key:
        signature.write_bytes(key.sign(sums))
    else:
        signature.unlink(missing_ok=True)
        print("nothing is signed, and there is no artefact for slots: give a key, as in `make dist KEY=FILE`")
    for path in sorted(out.iterdir()):
        print(f"{path.stat().st_size:>13,}  {path}")


def checksums(folder: Path) -> bytes:
    """Returns what `sha256sum --check` reads, for the files of this release."""
    lines = []
    for path in sorted(folder.glob(f"dwd*{THIS}*")):
        with path.open("rb") as stream:
            lines.append(f"{hashlib.file_digest(stream, 'sha256').hexdigest()}  {path.name}\n")
    return "".join(lines).encode()


if __name__ == "__main__":
    main()
