"""Running out of descriptors: what the error means, and what the reserve is good for."""

import errno
import os
from pathlib import Path

import pytest

from dwd.base.errors import Busy, NoSpace, StorageFailed
from dwd.runtime.descriptors import RESERVED, Reserve
from dwd.runtime.os_files import OsFiles
from dwd.runtime.system_errors import translate_os_error, translate_sync_error
from tests.support.descriptors import no_descriptors_left


@pytest.mark.parametrize("number", [errno.EMFILE, errno.ENFILE, errno.ENOMEM, errno.ENOBUFS, errno.EAGAIN])
def test_a_shortage_is_busy_and_not_a_fault_of_the_medium(number: int) -> None:
    error = translate_os_error(OSError(number, "x"), "opening a file")
    assert isinstance(error, Busy)
    assert error.retryable
    assert error.hint
    assert error.fields["errno"] == errno.errorcode[number]


@pytest.mark.parametrize(
    ("number", "kind"), [(errno.ENOSPC, NoSpace), (errno.EROFS, StorageFailed), (0, StorageFailed)]
)
def test_what_is_no_shortage_stays_what_it_is(number: int, kind: type[StorageFailed]) -> None:
    assert type(translate_os_error(OSError(number, "x"), "writing")) is kind


def test_a_failed_sync_is_never_a_shortage() -> None:
    assert type(translate_sync_error(OSError(errno.ENOMEM, "x"), "syncing")) is StorageFailed


def test_files_are_made_and_directories_synced_from_the_reserve_when_nothing_else_is_left(tmp_path: Path) -> None:
    files = OsFiles()
    RESERVED.resize(4)
    try:
        with no_descriptors_left():
            made = [files.open(tmp_path / str(number), create=True) for number in range(3)]
            files.sync_directory(tmp_path)
            with pytest.raises(Busy):
                files.open(tmp_path / "0", writable=False)  # the reserve is for what must be written
            made.append(files.open(tmp_path / "3", create=True))
            with pytest.raises(Busy):
                files.open(tmp_path / "4", create=True)
            with pytest.raises(Busy):
                files.sync_directory(tmp_path)
            made.pop().close()
            files.sync_directory(tmp_path)
        for file in made:
            file.close()
    finally:
        RESERVED.resize(0)


def test_the_reserve_fills_again_when_there_are_descriptors() -> None:
    reserve = Reserve()
    reserve.resize(2)
    with no_descriptors_left():
        opened = [reserve.call_with_reserve(lambda: os.open(os.devnull, os.O_RDONLY)) for _ in range(2)]
        assert reserve.held == 0
    for descriptor in opened:
        os.close(descriptor)
    os.close(reserve.call_with_reserve(lambda: os.open(os.devnull, os.O_RDONLY)))
    assert reserve.held == 2
    reserve.resize(0)
    assert reserve.held == 0
