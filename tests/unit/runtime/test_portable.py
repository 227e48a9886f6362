"""Each system call that may be missing gives the same result through its fallback."""

import errno
import fcntl
import importlib.util
import mmap
import os
import re
from collections.abc import Iterator
from pathlib import Path
from types import ModuleType, SimpleNamespace

import pytest

from dwd.base.errors import NoSpace, StorageFailed
from dwd.base.units import MIB
from dwd.runtime import libc, os_files, portable
from dwd.runtime.os_files import OsFiles

OPTIONAL = (
    *("preadv", "pwritev", "RWF_NOWAIT", "sendfile", "memfd_create", "sched_getaffinity"),
    *("posix_fallocate", "posix_fadvise", "POSIX_FADV_DONTNEED", "O_DIRECT"),
)
CONTENT = bytes(range(256)) * 4096 + b"more than one piece"
ROOT = Path(__file__).parents[3]


def failing(number: int, calls: list[object] | None = None):
    def call(*arguments: object) -> int:
        (calls if calls is not None else []).append(arguments)
        raise OSError(number, os.strerror(number))

    return call


@pytest.fixture(params=["whole", "bare Python", "bare Python and C library", "old kernel"])
def system(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> ModuleType:
    """Imports `portable` once more, as on a system that lacks something, and has the file port use it."""
    with monkeypatch.context() as building:
        for name in OPTIONAL if request.param != "whole" else ():
            if request.param != "old kernel":
                building.delattr(os, name, raising=False)
            elif name.islower():
                building.setattr(os, name, failing(errno.ENOSYS), raising=False)
        spec = importlib.util.spec_from_file_location("portable_again", portable.__file__)
        module = importlib.util.module_from_spec(spec)
        spec.loader.exec_module(module)
    if request.param in {"bare Python and C library", "old kernel"}:
        monkeypatch.setattr(libc, "LIBRARY", SimpleNamespace())
    monkeypatch.setattr(os_files, "portable", module)
    return module


@pytest.fixture
def descriptor(tmp_path: Path) -> Iterator[int]:
    (tmp_path / "file").write_bytes(CONTENT)
    with (tmp_path / "file").open("r+b", buffering=0) as file:
        yield file.fileno()


@pytest.mark.usefixtures("system")
def test_file_is_written_reserved_and_read_when_calls_are_missing(tmp_path: Path) -> None:
    file = OsFiles().open(tmp_path / "file", create=True)
    assert file.write_at(0, [b"ab", memoryview(b"cde"), bytearray(b"f")]) == 6
    file.allocate(MIB + 100)
    file.sync()
    assert file.read_cached(1, 4) in (None, b"bcde")
    file.drop_cache(0, 0)
    assert file.read_at(0, 2 * MIB) == b"abcdef".ljust(MIB + 100, b"\0")
    file.close()


@pytest.mark.usefixtures("system")
@pytest.mark.parametrize("offset", [4096, 512, 7])
def test_large_write_is_whole_whether_or_not_it_can_bypass_the_cache(tmp_path: Path, offset: int) -> None:
    content, file = os.urandom(5 * MIB + 512), OsFiles().open(tmp_path / "file", create=True)
    file.bypass_cache()
    file.write_at(0, [b"x" * offset])
    assert file.write_at(offset, [content[:99], b"", memoryview(content)[99:]]) == len(content)
    file.write_at(offset + len(content), [b"end"])
    file.sync()
    assert file.read_at(0, 6 * MIB) == b"x" * offset + content + b"end"
    file.close()


@pytest.mark.parametrize(("taken", "attempts"), [(0, 1), (4096, 2)])
def test_direct_write_is_continued_and_not_tried_again_where_unsupported(tmp_path, monkeypatch, taken, attempts):
    calls, file = [], OsFiles().open(tmp_path / "file", create=True)

    def write_some(descriptor: int, piece: memoryview, offset: int) -> int:
        calls.append(bool(fcntl.fcntl(descriptor, fcntl.F_GETFL) & os.O_DIRECT))
        return os.pwritev(descriptor, [piece[:taken]], offset) if taken else failing(errno.EINVAL)()

    monkeypatch.setattr(os, "pwrite", write_some)
    file.bypass_cache()
    for offset in (0, MIB):
        file.write_at(offset, [CONTENT[:MIB]])
    assert (calls, file.read_at(0, 3 * MIB)) == ([True] * attempts, CONTENT[:MIB] * 2)
    file.close()


@pytest.mark.usefixtures("system")
def test_direct_read_is_exact_when_unaligned_or_past_the_end(descriptor: int, tmp_path: Path) -> None:
    file = os_files.OsFile(descriptor, tmp_path / "file")
    (tmp_path / "file").unlink()  # as compaction does while a read runs
    for offset, length in [(0, MIB), (7, MIB), (4095, MIB // 2 + 2), (19, MIB), (20, MIB), (2 * MIB, MIB)]:
        assert bytes(file.read_direct(offset, length)) == CONTENT[offset : offset + length]


def test_direct_read_fails_for_a_bad_sector_but_not_for_lack_of_descriptors(descriptor, tmp_path, monkeypatch):
    file = os_files.OsFile(descriptor, tmp_path / "file")
    monkeypatch.setattr(portable, "_DIRECT", 0)
    monkeypatch.setattr(portable, "_preadv", failing(errno.EIO))
    with pytest.raises(StorageFailed):
        file.read_direct(0, MIB)
    with monkeypatch.context() as patch:
        patch.setattr(os, "open", failing(errno.EMFILE))
        assert file.read_direct(0, MIB) == CONTENT[:MIB]


def without_preadv2(*_arguments: object) -> int:
    raise NotImplementedError("preadv2: flags unavailable on this platform")


@pytest.mark.parametrize(("name", "value"), [("_PYTHON_HAS_NOWAIT", False), ("_preadv", without_preadv2)])
def test_cached_read_goes_through_the_c_library_when_python_lacks_the_flag(
    descriptor: int, monkeypatch: pytest.MonkeyPatch, name: str, value: object
) -> None:
    into = bytearray(70_000)
    try:
        portable.read_nowait(descriptor, bytearray(1), 0)
    except OSError as error:
        pytest.skip(f"this system has no such reads: {error}")
    monkeypatch.setattr(portable, name, value)
    assert portable.read_nowait(descriptor, into, 3) == len(into)
    assert into == CONTENT[3:70_003]
    assert portable.read_nowait(descriptor, into, len(CONTENT) - 5) == 5


def test_range_counts_as_cached_only_when_every_page_is(tmp_path: Path) -> None:
    page = mmap.PAGESIZE
    with (tmp_path / "file").open("wb", buffering=0) as file:
        file.write(bytes(2 * page))
        if not portable.is_cached(file.fileno(), 0, page):
            pytest.skip("this system cannot tell what is cached")
        assert portable.is_cached(file.fileno(), 1, 2 * page - 1)
        assert not portable.is_cached(file.fileno(), 1, 2 * page)


def test_large_cached_read_is_not_tried_when_the_kernel_cannot_tell_what_is_cached(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    calls: list[object] = []
    monkeypatch.setattr(portable, "read_nowait", failing(errno.EAGAIN, calls))
    monkeypatch.setattr(libc, "call", failing(errno.ENOSYS, []))
    file = OsFiles().open(tmp_path / "file", create=True)
    assert (file.read_cached(0, 4 * MIB), len(calls)) == (None, 0)
    assert (file.read_cached(0, MIB), len(calls)) == (None, 1)
    file.close()


@pytest.mark.parametrize(("number", "attempts"), [(errno.EOPNOTSUPP, 1), (errno.EAGAIN, 3)])
def test_cached_read_is_not_tried_again_only_when_it_is_unsupported(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, number: int, attempts: int
) -> None:
    calls: list[object] = []
    monkeypatch.setattr(portable, "read_nowait", failing(number, calls))
    file = OsFiles().open(tmp_path / "file", create=True)
    assert [file.read_cached(0, 1) for _ in range(3)] == [None] * 3
    assert len(calls) == attempts
    file.close()


def test_real_failure_is_not_taken_for_a_missing_call(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(portable, "_fallocate", failing(errno.ENOSPC))
    monkeypatch.setattr(portable, "_pwritev", failing(errno.EIO))
    file = OsFiles().open(tmp_path / "file", create=True)
    with pytest.raises(NoSpace):
        file.allocate(10)
    with pytest.raises(StorageFailed):
        file.write_at(0, [b"a"])
    assert file.size() == 0
    file.close()


def test_copy_stops_at_its_size(system: ModuleType, descriptor: int, tmp_path: Path) -> None:
    with (tmp_path / "copy").open("wb") as target:
        system.copy(descriptor, target.fileno(), len(CONTENT) - 2)
    assert (tmp_path / "copy").read_bytes() == CONTENT[:-2]


def test_memory_file_has_no_name_and_can_be_shared(system: ModuleType) -> None:
    with os.fdopen(system.create_memory_file("test"), "r+b", buffering=0) as file:
        file.write(b"secret")
        with mmap.mmap(file.fileno(), 6) as mapped:
            mapped[0:1] = b"S"
        assert Path(f"/proc/self/fd/{file.fileno()}").read_bytes() == b"Secret"
        assert (os.fstat(file.fileno()).st_nlink, os.get_inheritable(file.fileno())) == (0, False)


def test_cores_are_counted(system: ModuleType) -> None:
    assert system.usable_cores() in {len(os.sched_getaffinity(0)), os.cpu_count()}


def test_everything_is_synced_when_one_file_system_cannot_be(descriptor: int, monkeypatch: pytest.MonkeyPatch) -> None:
    synced: list[bool] = []
    monkeypatch.setattr(libc, "LIBRARY", SimpleNamespace())
    monkeypatch.setattr(os, "sync", lambda: synced.append(True))
    portable.sync_file_system(descriptor)
    assert synced


@pytest.mark.parametrize("has_links", [True, False])
def test_publishing_never_replaces_a_file(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, has_links: bool) -> None:
    if not has_links:
        monkeypatch.setattr(os, "link", failing(errno.EPERM))
    for name in ("first", "second"):
        (tmp_path / name).write_text(name)
    portable.link_or_rename(tmp_path / "first", tmp_path / "target")
    with pytest.raises(FileExistsError):
        portable.link_or_rename(tmp_path / "second", tmp_path / "target")
    assert (tmp_path / "target").read_text() == "first"


def test_failed_disk_is_not_taken_for_a_missing_file(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "file").touch()
    paths = (tmp_path, tmp_path / "file", tmp_path / "none", tmp_path / "file" / "below", tmp_path / "a\0b")
    for ours, theirs in (
        (portable.exists, Path.exists),
        (portable.is_dir, Path.is_dir),
        (portable.is_file, Path.is_file),
    ):
        assert list(map(ours, paths)) == list(map(theirs, paths))
    with monkeypatch.context() as broken:
        broken.setattr(os, "stat", lambda *_, **__: failing(errno.EIO)())
        with pytest.raises(StorageFailed, match="EIO"):
            OsFiles().exists(tmp_path / "file")


@pytest.mark.slow
def test_product_calls_nothing_optional_except_through_this_module() -> None:
    optional = re.compile(
        rf"\bos\.({'|'.join(OPTIONAL)}|RWF_\w+|MFD_\w+|pidfd_open|copy_file_range|splice|eventfd|O_TMPFILE|O_DIRECT)\b"
        r"|\bfcntl\.F_\w*SEAL|\bsignal\.pidfd_|\.exists\(\)"
    )
    # The undo log serves tests only, and the others look into /proc and /sys, where an error does mean absence.
    exempt = {
        "runtime/portable.py",
        "runtime/undo_log.py",
        "runtime/processes.py",
        "features/diagnosis/installation.py",
    }
    exempt.add("runtime/disks.py")
    sources = [
        path for path in (ROOT / "dwd").rglob("*.py") if not {"pb", "testing"} & set(path.parts[len(ROOT.parts) :])
    ]
    found = {str(path.relative_to(ROOT / "dwd")) for path in sources if optional.search(path.read_text())}
    assert found <= exempt
    assert len(sources) > 1000
