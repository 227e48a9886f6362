"""An entry that cannot be examined is an error, and is not left out. `Path.is_dir` and `is_file` would hide it."""

from pathlib import Path

import pytest

from dwctl.migration.minio_export import read_buckets
from dwd.base.cluster_file.reader import read_files
from dwd.base.errors import DwError, InvalidArgument
from dwd.node.later_changes.files import list_directories
from dwd.runtime.os_files import OsFiles


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    """A folder with an entry on which `stat` fails, also for root."""
    (tmp_path / "entry").symlink_to("x" * 300)
    return tmp_path


def test_cluster_files_are_refused_when_a_subfolder_may_be_missed(folder: Path) -> None:
    (folder / "a.yaml").write_text("buckets: {bkt: {}}")
    with pytest.raises(InvalidArgument, match="too long"):
        read_files([folder])


def test_export_is_refused_when_a_file_may_be_missed(folder: Path) -> None:
    (folder / "policy.json").write_text("{}")
    with pytest.raises(InvalidArgument, match="too long"):
        read_buckets(folder)


def test_later_changes_are_not_listed_when_some_may_be_missed(folder: Path) -> None:
    with pytest.raises(DwError, match="ENAMETOOLONG"):
        list_directories(OsFiles(), folder)
