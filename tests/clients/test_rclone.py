"""rclone: copies, syncs and checks trees, and streams of unknown length."""

import os
import subprocess
from pathlib import Path

from tests.clients.cluster import S3, program, run, same_trees


def test_a_tree_is_synced_and_checked(s3: S3, bucket: str, tree: Path, tmp_path: Path) -> None:
    settings = {
        "RCLONE_CONFIG": os.devnull,
        "RCLONE_CONFIG_DWD_TYPE": "s3",
        "RCLONE_CONFIG_DWD_PROVIDER": "Other",
        "RCLONE_CONFIG_DWD_ENDPOINT": s3.endpoint,
        "RCLONE_CONFIG_DWD_ACCESS_KEY_ID": s3.access_key,
        "RCLONE_CONFIG_DWD_SECRET_ACCESS_KEY": s3.secret_key,
    }

    def rclone(*words: str | Path) -> str:
        return run(program("rclone"), *words, environment=settings)

    remote = f"dwd:{bucket}/t"
    rclone("sync", tree, remote)
    rclone("check", "--download", tree, remote)
    (tree / "a.txt").unlink()
    rclone("sync", tree, remote)
    rclone("copy", remote, tmp_path / "down")
    same_trees(tree, tmp_path / "down")
    rclone("moveto", f"{remote}/b/e/big.bin", f"{remote}/moved")
    assert (tree / "b/e/big.bin").stat().st_size == int(rclone("lsf", "--format", "s", f"{remote}/moved"))
    subprocess.run(
        [program("rclone"), "rcat", f"dwd:{bucket}/stream"],
        input=b"x" * 300_000,
        env={"PATH": os.environ["PATH"], **settings},
        check=True,
    )
    assert rclone("cat", f"dwd:{bucket}/stream") == "x" * 300_000
    rclone("purge", f"dwd:{bucket}")
