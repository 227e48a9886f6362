"""Formats audit records in the Common Event Format (CEF), for exports and SIEM servers.

Source: ArcSight "Implementing Common Event Format", version 0: the header, its escapes, and the extension's keys.
"""

from dwd.base.formats.audit.events import Outcome
from dwd.base.formats.audit.records import Record
from dwd.base.ids import hex_id
from dwd.base.version import VERSION

_SEVERITIES = {Outcome.OK: 1, Outcome.BEGUN: 1, Outcome.FAILED: 4, Outcome.REFUSED: 6}
_CONTROLS = dict.fromkeys((*range(32), 0x7F, 0x85, 0x2028, 0x2029), "\ufffd")
"""Replaces control characters. CEF cannot escape them, and some readers treat them as line breaks."""
_IN_HEADER = _CONTROLS | str.maketrans({"\\": "\\\\", "|": "\\|"})
_IN_VALUE = _CONTROLS | str.maketrans({"\\": "\\\\", "=": "\\=", "\n": "\\n", "\r": "\\r"})


def cef_line(record: Record) -> str:
    """Returns the event without a newline. Empty fields are left out."""
    event = record.act
    pairs = {
        "rt": str(event.at_ms),
        "externalId": str(record.sequence),
        "deviceExternalId": hex_id(record.node),
        "cat": event.kind.value,
        "outcome": event.outcome.value,
        "reason": event.code,
        "app": event.door,
        "suser": event.user,
        "suid": event.credential,
        "c6a2" if ":" in event.address else "src": event.address,
        "fname": event.target,
        "fileHash": record.hash.hex(),
        "msg": event.detail,
    }
    custom = ("bucket", "request_id", "certificate", "purpose", "before", "after")
    for number, name in enumerate(custom, start=1):
        if text := getattr(event, name):
            pairs |= {f"cs{number}Label": name, f"cs{number}": text}
    action = event.action.translate(_IN_HEADER)
    extension = " ".join(f"{key}={text.translate(_IN_VALUE)}" for key, text in pairs.items() if text)
    return f"CEF:0|dwd|dwd|{VERSION}|{action}|{action} {event.outcome}|{_SEVERITIES[event.outcome]}|{extension}"
