"""`dwctl du` shows no counts that an upgrade has yet to complete, and no bucket outside an operator's scope."""

from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest

from dwd.base import gates
from dwd.base.errors import Conflict, Unavailable
from dwd.features.usage import api
from dwd.features.usage.api import DiskUsageServicer
from dwd.meta.core.migrations.commands import GetLedger, MigrationStage
from dwd.meta.core.shard.queries import UsageAnswer
from dwd.meta.core.shard.usage.schema import MIGRATION
from dwd.meta.trash.client import Trash
from dwd.pb.admin.v1 import usage_pb2 as pb
from dwd.runtime.concurrency import iter_with_pauses
from tests.support.fakes.virtual_time import run_mortally


def test_usage_is_refused_when_the_upgrade_is_not_finalized() -> None:
    meta = Mock(refresh_view=AsyncMock(), **{"version.return_value": gates.OLD_VERSION_COUNTS - 1})
    servicer = DiskUsageServicer(Mock(meta=meta))
    with pytest.raises(Conflict, match="requires group version 23"):
        run_mortally(servicer.ListBucketUsage(pb.ListBucketUsageRequest(), Mock()))
    with pytest.raises(Conflict, match="requires group version 23"):
        run_mortally(servicer.ListFolderUsage(pb.ListFolderUsageRequest(bucket="photos"), Mock()))


def build_servicer(
    monkeypatch: pytest.MonkeyPatch,
    *,
    scope: tuple[str, ...] = (),
    version: int = MIGRATION.version,
    stage: MigrationStage = MigrationStage.DONE,
) -> DiskUsageServicer:
    """Returns the service of a finalized cluster with five empty buckets. `version` and `stage` are its one shard's."""
    buckets = [SimpleNamespace(name=name, created=0) for name in ("hr-1", "hr-2", "web-1", "web-2", "web-3")]
    rows = [SimpleNamespace(number=MIGRATION.number, stage=stage)] if version >= MIGRATION.version else []
    ledger = SimpleNamespace(version=version, rows=rows)
    meta = Mock(refresh_view=AsyncMock(), **{"version.return_value": gates.OLD_VERSION_COUNTS})
    meta.read_group = AsyncMock(
        side_effect=lambda _, query, deadline: ledger if query == GetLedger() else UsageAnswer(buckets=(), more=False)
    )
    meta.view.iter_bucket_pages = lambda after: ([row] for row in buckets if row.name > after)
    meta.holders.return_value = [1]
    monkeypatch.setattr(api, "peer_of", Mock())
    monkeypatch.setattr(api, "scope_of", Mock(return_value=scope))
    totals = [SimpleNamespace(bucket="hr-0", entries=1, size=1)]
    monkeypatch.setattr(Trash, "iter_totals", lambda *_: iter_with_pauses(totals))
    return DiskUsageServicer(Mock(meta=meta))


@pytest.mark.parametrize(
    ("version", "stage"), [(MIGRATION.version - 1, MigrationStage.DONE), (MIGRATION.version, MigrationStage.WALKING)]
)
def test_usage_is_refused_when_a_shard_has_not_counted_its_old_versions(
    monkeypatch: pytest.MonkeyPatch, version: int, stage: MigrationStage
) -> None:
    servicer = build_servicer(monkeypatch, version=version, stage=stage)
    with pytest.raises(Unavailable, match="still counting"):
        run_mortally(servicer.ListBucketUsage(pb.ListBucketUsageRequest(), Mock()))


def test_pages_name_no_other_bucket_when_the_operator_has_a_scope(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(api, "BUCKETS_PER_PAGE", 2)
    servicer = build_servicer(monkeypatch, scope=("web-*",))
    for after, names, next_after in (("", ["web-1", "web-2"], "web-2"), ("web-2", ["web-3"], "")):
        page = run_mortally(servicer.ListBucketUsage(pb.ListBucketUsageRequest(after=after), Mock()))
        assert ([entry.name for entry in page.entries], page.next_after) == (names, next_after)
