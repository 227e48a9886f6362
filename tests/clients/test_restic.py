"""restic: a backup, with the source of dwd in it, that is verified, restored identical, and pruned."""

import shutil
from pathlib import Path

from tests.clients.cluster import S3, program, run, same_trees


def test_a_backup_is_checked_restored_and_pruned(s3: S3, bucket: str, tree: Path, tmp_path: Path) -> None:
    settings = {
        **s3.environment,
        "RESTIC_REPOSITORY": f"s3:{s3.endpoint}/{bucket}/backups",
        "RESTIC_PASSWORD": "a password",
        "RESTIC_CACHE_DIR": str(tmp_path / "cache"),
    }

    def restic(*words: str | Path) -> str:
        return run(program("restic"), *words, environment=settings)

    shutil.copytree(Path(__file__).parents[2] / "dwd", tree / "source")
    restic("init")
    restic("backup", tree)
    shutil.copytree(tree / "b", tree / "again")
    restic("backup", tree)
    assert "no errors were found" in restic("check", "--read-data")
    restic("restore", "latest", "--target", tmp_path / "restored")
    same_trees(tree, tmp_path / "restored" / tree.relative_to("/"))
    restic("forget", "--keep-last", "1", "--prune")
    assert "no errors were found" in restic("check", "--read-data")
