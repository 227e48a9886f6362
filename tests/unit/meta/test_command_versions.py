"""Commands that came later say which version of their group they need."""

import typing

import pytest

from dwd.base.errors import Conflict
from dwd.meta.core.apply import Command
from dwd.meta.core.command_versions import SINCE, require_version
from dwd.meta.core.control.commands import RevokeOperator
from dwd.meta.core.versions import NEWEST, OLDEST

FIRST = frozenset(
    {
        "RegisterSession",
        "Checkpoint",
        "SetVersion",
        "SetNodeStanding",
        "SetBucketAtRest",
        "StageLayout",
        "DropStagedLayout",
        "FenceLayouts",
        "CreateNamedKey",
        "SetNamedKeyState",
        "RotateKeyring",
        "RewrapBoxes",
        "RetireKeys",
        "InitialiseCluster",
        "AddNode",
        "UpdateNode",
        "RemoveNode",
        "SetNodeLiveness",
        "AddDevice",
        "SetDeviceState",
        "SetDeviceDraining",
        "ApplyLayout",
        "RetireLayouts",
        "CreateBucket",
        "BeginDeleteBucket",
        "CancelDeleteBucket",
        "FinishDeleteBucket",
        "CreateUser",
        "SetUserState",
        "DeleteUser",
        "CreateAccessKey",
        "SetAccessKeyState",
        "DeleteAccessKey",
        "CreateJoinToken",
        "UseJoinToken",
        "SetSetting",
        "SetShardMap",
        "CreateJob",
        "LeaseJob",
        "ReportJob",
        "FinishJob",
        "AskJob",
        "PutObject",
        "StageBlocks",
        "DropStaged",
        "DeleteObject",
        "CopyInsideShard",
        "CreateUpload",
        "PutPart",
        "CompleteUpload",
        "AbortUpload",
        "ExpireAbandoned",
        "Drain",
        "TrimTombstones",
        "UpdateBlock",
        "AckGc",
        "SealBucket",
        "UnsealBucket",
        "HoldFence",
        "SweepFences",
        "AdvanceBlocks",
        "SetBucketPolicy",
        "ReplaceBlock",
    }
)
"""What a binary that knows nothing but version 1 carries out: it stops at anything else in a log."""


def test_every_command_that_not_every_binary_knows_has_a_version() -> None:
    later = {kind for kind in typing.get_args(Command) if kind.__name__ not in FIRST}
    assert later == set(SINCE)
    assert all(OLDEST < version <= NEWEST for version in SINCE.values())


def test_command_is_refused_until_its_version_is_active() -> None:
    with pytest.raises(Conflict, match="RevokeOperator requires group version"):
        require_version(RevokeOperator(name="ann"), SINCE[RevokeOperator] - 1)
    require_version(RevokeOperator(name="ann"), SINCE[RevokeOperator])
