"""Shards of release 1.5 can neither count old versions nor sum folders, so `dwctl du` must not ask them."""

from __future__ import annotations

from unittest.mock import AsyncMock, Mock

import pytest

from dwd.base import gates
from dwd.base.errors import Conflict
from dwd.features.usage.api import DiskUsageServicer
from dwd.pb.admin.v1 import usage_pb2 as pb
from tests.support.fakes.virtual_time import run_mortally


def test_usage_is_refused_when_the_upgrade_is_not_finalized() -> None:
    meta = Mock(refresh_view=AsyncMock(), **{"version.return_value": gates.OLD_VERSION_COUNTS - 1})
    servicer = DiskUsageServicer(Mock(meta=meta))
    with pytest.raises(Conflict, match="requires group version 23"):
        run_mortally(servicer.ListBucketUsage(pb.ListBucketUsageRequest(), Mock()))
    with pytest.raises(Conflict, match="requires group version 23"):
        run_mortally(servicer.ListFolderUsage(pb.ListFolderUsageRequest(bucket="photos"), Mock()))
