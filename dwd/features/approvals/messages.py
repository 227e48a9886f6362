"""Defines the requests with which regions share destructive operations. An `operation` is an `Operation` as JSON."""

from typing import ClassVar

from dwd.base.frozen import frozen
from dwd.regions.membership.ports import Ask, Audience


@frozen
class ApprovalReceipt:
    """The reply to each request. Only a cancellation returns its operation."""

    operation: bytes = b""


@frozen
class ShareOperation(Ask[ApprovalReceipt]):
    audience: ClassVar[Audience] = Audience.STALE
    operation: bytes


@frozen
class ShareApprovalDelay(Ask[ApprovalReceipt]):
    """Reports the sender's own setting, which is 0 if it is off."""

    seconds: int


@frozen
class CancelOperation(Ask[ApprovalReceipt]):
    audience: ClassVar[Audience] = Audience.STALE
    id: str
    by: str
