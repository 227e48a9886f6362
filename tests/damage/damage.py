"""Damages the files of a repository in the ways in which disks, copies and people do."""

from pathlib import Path
from random import Random  # noqa: TID251 - the seed decides, and a failure prints it

from tests.damage.history import read_files

WAYS = ("flip", "truncate", "delete", "stale")


def kind_of(path: str) -> str:
    return path.partition("/")[0] + Path(path).suffix + "/control" * ("/control/" in path)


def damage_repository(directory: Path, former_files: dict[str, bytes], rng: Random) -> list[str]:
    """Damages one to three files, and says how. The kind of file is drawn first, so that rare kinds get their turn.

    File names are random, so files are drawn by their age.
    """
    descriptions = []
    for _ in range(rng.randint(1, 3)):
        files = read_files(directory)
        by_age = sorted(files, key=lambda path: (-(directory / path).stat().st_mtime_ns, path))
        kind = rng.choice([*sorted({kind_of(path) for path in files}), "packs", "packs", "packs.bodies", "pages.run"])
        paths = [path for path in by_age if kind_of(path) == kind] or by_age
        path = paths[int(rng.random() ** 2 * len(paths))]
        descriptions.append(_damage_file(directory, path, files, former_files, rng))
    return descriptions


def _damage_file(
    directory: Path, path: str, files: dict[str, bytes], former_files: dict[str, bytes], rng: Random
) -> str:
    way, data = rng.choice(WAYS), files[path]
    offset = int(rng.choice([0, rng.random(), rng.random(), rng.random()]) * len(data))
    others = [other for other in former_files if kind_of(other) == kind_of(path) and other != path]
    if way == "stale" and others:
        other = others[int(rng.random() * len(others))]
        if other not in files and rng.random() < 0.5:
            (directory / other).parent.mkdir(parents=True, exist_ok=True)
            (directory / other).write_bytes(former_files[other])
            return f"put back the deleted {other}"
        _replace(directory / path, former_files[other])
        return f"replaced {path} with a copy of {other}"
    if way == "flip" and data:
        _replace(directory / path, data[:offset] + bytes([data[offset] ^ 1 << rng.randrange(8)]) + data[offset + 1 :])
        return f"flipped a bit of {path} at {offset} of {len(data)}"
    if way == "truncate":
        _replace(directory / path, data[:offset])
        return f"truncated {path} to {offset} of {len(data)}"
    (directory / path).unlink()
    return f"deleted {path}"


def _replace(file: Path, data: bytes) -> None:
    file.unlink()
    file.write_bytes(data)
