"""Keeps a running daemon on its original code when another release is installed over its files.

A daemon imports much of its code at first use. It therefore pins the `dwd` package: it copies the data files and the
modules not yet imported into memory, compressed. Later imports read that copy, so they also work when no file
descriptor is left.
Hazard: third-party libraries are not copied. If a library is upgraded before its first use, the daemon loads the new
version.
"""

import os
import sys
from collections.abc import Iterator, Mapping
from contextlib import suppress
from importlib.machinery import ModuleSpec, SourceFileLoader
from importlib.util import spec_from_file_location
from pathlib import Path

import zstandard

_PACKAGE = "dwd"
_PARENT = str(Path(__file__).parents[2])

_pinned: dict[str, tuple[int, bytes]] = {}
"""Maps each pinned file's path to its ctime in nanoseconds and its compressed content."""


def pin_package() -> None:
    """Copies the files not yet imported into memory, and serves later imports from there. Only the first call acts."""
    if _pinned:
        return
    imported = {getattr(module, "__file__", None) for module in list(sys.modules.values())}
    compress = zstandard.ZstdCompressor(level=1).compress
    for path in _iter_files(f"{_PARENT}/{_PACKAGE}"):
        if path not in imported:
            with suppress(OSError), Path(path).open("rb", buffering=0) as file:
                status = os.fstat(file.fileno())
                packed = memoryview(compress(file.read(status.st_size)))
                _pinned[path] = status.st_ctime_ns, bytes(packed)  # the copy frees the room that it did not fill
    sys.meta_path.insert(0, _Finder())


def read_package_file(path: Path | str) -> bytes:
    """Returns a file of the package, as it was when the package was pinned. Raises OSError."""
    # nosemgrep: unbounded-read - this process compressed it
    return zstandard.decompress(entry[1]) if (entry := _pinned.get(str(path))) else Path(path).read_bytes()


def read_folder(folder: Path) -> dict[str, bytes]:
    """Returns all data files below a folder as `read_package_file` does, keyed by sorted relative path."""
    prefix = f"{folder}/"
    paths = [path for path in list(_pinned) if path.startswith(prefix)] or _iter_files(str(folder))
    return {path.removeprefix(prefix): read_package_file(path) for path in sorted(paths)}


def _iter_files(folder: str) -> Iterator[str]:
    for parent, children, names in os.walk(folder):
        children[:] = (name for name in children if name != "__pycache__")
        yield from (f"{parent}/{name}" for name in names if not name.endswith(".pyi"))


class _Finder:
    def find_spec(self, name: str, _path: object = None, _target: object = None) -> ModuleSpec | None:
        stem = f"{_PARENT}/{name.replace('.', '/')}"
        path = next((path for path in (f"{stem}/__init__.py", f"{stem}.py") if path in _pinned), None)
        if path is None:
            return None
        # The stub of this function demands `load_module`, which loaders no longer have.
        return spec_from_file_location(name, path, loader=_Loader(name, path))  # type: ignore[arg-type]


class _Loader(SourceFileLoader):
    def get_data(self, path: str) -> bytes:
        return read_package_file(path)

    def path_stats(self, path: str) -> Mapping[str, float]:
        """Returns the source file's modification time and size, for Python's bytecode cache.

        Raises OSError if the source has been replaced. Python then neither reads nor writes cached bytecode.
        """
        status = Path(path).stat()
        if status.st_ctime_ns != _pinned[path][0]:
            raise FileNotFoundError(path)
        return {"mtime": status.st_mtime, "size": status.st_size}
