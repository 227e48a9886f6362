"""Defines the copy of an audit record that a command of the control group stores with the change it describes."""

from dwd.base.frozen import frozen

KIND = "audit.copy"
COPIES = f"{KIND}/"
"""The folder of the control group's records that holds the copies. Only uncached reads see a new one."""


@frozen
class AuditCopy:
    name: str
    """Identifies the request. Its later copies replace the earlier ones."""
    event: bytes
    """The record of the request's success, as encoded by `encode_event`."""
