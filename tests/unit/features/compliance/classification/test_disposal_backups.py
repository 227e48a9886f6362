"""What a certificate of disposal says about backups."""

from pathlib import Path

from dwd.base.ids import stamp_from_unix_ms
from dwd.features.backup.catalogue.entries import Policy, Repo, Run, policies, repos, runs
from dwd.features.backup.core.retention import Retention
from dwd.features.backup.core.saved import Scope
from dwd.features.compliance.classification.disposal.backups import describe_backup_copies
from dwd.meta.records import zero_padded_name
from tests.support.fakes.dr_node import dr_node


async def test_backups_since_the_write_are_named_with_their_retention(tmp_path: Path) -> None:
    async with dr_node(tmp_path) as node:
        dr = node.parts
        for name in ("empty", "vault"):
            await repos(dr).put(name, Repo(location=name))
        await policies(dr).put("nightly", Policy(repo="vault", retention=Retention(daily=7, point_in_time_days=2)))
        await policies(dr).put("narrow", Policy(repo="vault", scope=Scope(bucket="bkt", prefix="old/a")))
        await policies(dr).put("other", Policy(repo="vault", scope=Scope(bucket="other")))
        for number in (1, 2, 3):
            run = Run(backup=number, digest=b"", policy="nightly", cut=stamp_from_unix_ms(number * 1_000))
            await runs(dr, "vault").put(zero_padded_name(number), run)
        empty, vault = await describe_backup_copies(dr, Scope(bucket="bkt", prefix="old/"), stamp_from_unix_ms(1_500))
    assert empty.endswith("No backup policy limits how long it is kept.")
    assert "until a prune removes its backups from 2 to 3 (as of 1970-01-01" in vault
    assert vault.endswith(
        "), and the backups of the 30 days after the disposal. "
        "Policy narrow keeps its backups indefinitely. Policy nightly keeps 7 daily backups, all changes for 2 days."
    )
