"""A node reports each fast path that is off, and only those."""

import errno
import socket
from pathlib import Path
from types import SimpleNamespace

import pytest

from dwctl import manual
from dwd.base.machine import Fallback
from dwd.blocks.isal import PyeclibMath
from dwd.features.diagnosis.core.checks.fast_paths import EFFECTS
from dwd.features.diagnosis.installation import probe_disk_fallbacks
from dwd.net.http.http import acknowledged_bytes, has_ack_counter
from dwd.node.installation import detect_fallbacks
from dwd.runtime import libc, portable


def unsupported(*_arguments: object) -> int:
    raise OSError(errno.EOPNOTSUPP, "not here")


@pytest.mark.parametrize(
    ("fallback", "target", "value"),
    [
        (Fallback.ERASURE_CODING, "dwd.node.installation.fragment_math", PyeclibMath),
        (Fallback.CRC32C, "google_crc32c.implementation", "python"),
        (Fallback.CRC64, "dwd.node.installation.native_update", lambda: None),
        (Fallback.PROTOBUF, "google.protobuf.internal.api_implementation.Type", lambda: "python"),
        (Fallback.GATHERED_WRITES, "dwd.node.installation.os", SimpleNamespace()),
        (Fallback.MALLOC_TRIM, "dwd.runtime.allocator.LIBRARY", SimpleNamespace()),
        (Fallback.LANDLOCK, "dwd.features.sql.worker.landlock.call", unsupported),
    ],
)
def test_process_names_what_it_lacks(
    monkeypatch: pytest.MonkeyPatch, fallback: Fallback, target: str, value: object
) -> None:
    before = set(detect_fallbacks.__wrapped__())
    assert before <= {Fallback.MALLOC_TRIM, Fallback.LANDLOCK, Fallback.TCP_INFO, Fallback.SHARED_OPENSSL}, (
        "the locked wheels have the others"
    )
    monkeypatch.setattr(target, value)
    assert set(detect_fallbacks.__wrapped__()) == before | {fallback}


def test_nothing_is_acknowledged_when_the_kernel_lacks_the_counter() -> None:
    class OldSocket(socket.socket):
        def getsockopt(self, *_arguments: int) -> bytes:
            return bytes([1]) * 104

    with OldSocket() as connection:
        assert (acknowledged_bytes(connection), has_ack_counter(connection)) == (0, False)


def test_file_system_is_probed_once_and_keeps_no_file(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (bare := tmp_path / "bare").mkdir()
    with monkeypatch.context() as lacking:
        lacking.setattr(libc, "LIBRARY", SimpleNamespace())
        for name, value in (("_preadv", unsupported), ("_fadvise", unsupported), ("_FICLONE", 0)):
            lacking.setattr(portable, name, value)
        found = probe_disk_fallbacks(bare)
    assert set(found) == {Fallback.CACHED_READS, Fallback.FALLOCATE, Fallback.REFLINKS, Fallback.DROP_CACHE}
    assert (probe_disk_fallbacks(bare), list(bare.iterdir())) == (found, [])
    assert Fallback.DROP_CACHE not in probe_disk_fallbacks(tmp_path)


def test_doctor_knows_the_cost_of_every_fallback_and_the_manual_lists_it() -> None:
    page = manual.read_markdown(manual.resolve_topic("platforms"))
    assert set(EFFECTS) == set(Fallback)
    assert [fallback for fallback in Fallback if f"| `{fallback}` |" not in page] == []
