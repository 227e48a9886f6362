"""Reads and writes artifacts: uncompressed ZIP archives that hold a release and its libraries.

    manifest.json   the release, and the name, size and SHA-256 of each wheel (`core.manifest`)
    manifest.sig    64 bytes: the Ed25519 signature of the manifest
    wheels/*.whl    the wheel of dwd, and those of its dependencies

The same wheels and key always give the same bytes.
"""

import hashlib
import os
import shutil
import zipfile
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path

from packaging.utils import InvalidWheelFilename, parse_wheel_filename

from dwd.base.errors import Corrupt, InvalidArgument, NotFound
from dwd.base.json_form import to_json
from dwd.base.releases import Release
from dwd.base.units import MIB
from dwd.base.zip_files import open_zip
from dwd.features.upgrade.slots.core.manifest import WHEELS_MAX, Manifest, Wheel, message_to_sign, verify_manifest
from dwd.runtime import portable
from dwd.runtime.system_errors import translate_os_error

MANIFEST = "manifest.json"
SIGNATURE = "manifest.sig"
MANIFEST_BYTES_MAX = MIB
ANEW = "download the artifact again"


def pack(sources: Sequence[Path], out: Path, sign: Callable[[bytes], bytes]) -> Manifest:
    """Packs wheels, given as files or directories, into an artifact. Raises InvalidArgument, StorageFailed."""
    wheels = (path for source in sources for path in (source.glob("*.whl") if portable.is_dir(source) else (source,)))
    paths = sorted(wheels, key=lambda path: path.name)
    release = _find_release(paths)
    scratch = out.with_name(f".{out.name}.new")
    try:
        manifest = Manifest(release=str(release), wheels=tuple(map(_describe_wheel, paths)))
        encoded = to_json(manifest)
        with scratch.open("wb") as stream:
            with zipfile.ZipFile(stream, "w") as archive:
                archive.writestr(zipfile.ZipInfo(MANIFEST), encoded)
                archive.writestr(zipfile.ZipInfo(SIGNATURE), sign(message_to_sign(encoded)))
                for path in paths:
                    with path.open("rb") as wheel, archive.open(zipfile.ZipInfo(f"wheels/{path.name}"), "w") as entry:
                        shutil.copyfileobj(wheel, entry, MIB)
            stream.flush()
            os.fsync(stream.fileno())
        scratch.replace(out)
    except OSError as error:
        raise translate_os_error(error, f"packing {out}") from error
    finally:
        scratch.unlink(missing_ok=True)
    return manifest


def _find_release(paths: Sequence[Path]) -> Release:
    hint = "pass one dwd wheel and one wheel for each dependency"
    if missing := [path for path in paths if not portable.is_file(path)]:
        raise InvalidArgument("slot.bad_wheels", f"{missing[0]} not found", hint=hint)
    try:
        versions = dict(parse_wheel_filename(path.name)[:2] for path in paths)
    except InvalidWheelFilename as error:
        raise InvalidArgument("slot.bad_wheels", str(error), hint=hint) from error
    own = [version for name, version in versions.items() if name == "dwd"]
    if not own or not len(versions) == len(paths) <= WHEELS_MAX:
        raise InvalidArgument("slot.bad_wheels", "the dwd wheel is missing, or a package is listed twice", hint=hint)
    return Release.parse(str(own[0]))


def _describe_wheel(path: Path) -> Wheel:
    with path.open("rb") as stream:
        digest = hashlib.file_digest(stream, "sha256")
        return Wheel(name=path.name, size_bytes=stream.tell(), sha256=digest.hexdigest())


class Artefact:
    """An open artifact whose manifest a trusted key has signed."""

    def __init__(self, archive: zipfile.ZipFile, trusted: Mapping[str, bytes]) -> None:
        self._archive = archive
        # Python unpacks some methods without a bound, and nothing is verified yet.
        if any(entry.compress_type != zipfile.ZIP_STORED for entry in archive.infolist()):
            raise Corrupt(
                "slot.damaged", "the artifact is compressed, so it was not created by `dwd slot pack`", hint=ANEW
            )
        with _translate_read_errors(), archive.open(MANIFEST) as manifest, archive.open(SIGNATURE) as signature:
            encoded, signed = manifest.read(MANIFEST_BYTES_MAX), signature.read(MANIFEST_BYTES_MAX)
        self.manifest, self.signer = verify_manifest(encoded, signed, trusted)

    @classmethod
    @contextmanager
    def open(cls, path: Path, trusted: Mapping[str, bytes]) -> Iterator[Artefact]:
        """Opens and verifies an artifact. Raises NotFound, Corrupt, and whatever `verify_manifest` raises."""
        if not portable.is_file(path):
            raise NotFound(
                "slot.no_artefact", f"file {path} not found", hint="specify a file created by `dwd slot pack`"
            )
        with ExitStack() as stack:
            with _translate_read_errors():
                archive = stack.enter_context(open_zip(path, directory_bytes_max=MANIFEST_BYTES_MAX))
            yield cls(archive, trusted)

    def extract_wheel(self, wheel: Wheel, target: Path) -> None:
        """Extracts a wheel to `target`, and verifies the extracted bytes against the signed hash.

        The hash is computed during extraction, because someone could modify the artifact after a separate check. Raises
        Corrupt or OSError.
        """
        digest = hashlib.sha256()
        with target.open("wb") as out:
            for piece in self._read_chunks(wheel):
                digest.update(piece)
                out.write(piece)
        if digest.hexdigest() != wheel.sha256:
            raise Corrupt("slot.bad_hash", f"{wheel.name} does not match its signed checksum", hint=ANEW)

    def _read_chunks(self, wheel: Wheel) -> Iterator[bytes]:
        """Yields the wheel's content, stopping one byte past the size in the signed manifest."""
        left = wheel.size_bytes + 1
        with _translate_read_errors(), self._archive.open(f"wheels/{wheel.name}") as entry:
            while piece := entry.read(min(left, MIB)):
                left -= len(piece)
                yield piece


@contextmanager
def _translate_read_errors() -> Iterator[None]:
    try:
        yield
    except (zipfile.BadZipFile, KeyError, OverflowError, EOFError, OSError, RuntimeError, ValueError) as error:
        raise Corrupt("slot.damaged", f"cannot read the artifact: {error}", hint=ANEW) from error
