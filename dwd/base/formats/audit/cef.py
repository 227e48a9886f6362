"""A record of the trail as one event of the Common Event Format, for exports and for sinks.

Source: ArcSight "Implementing Common Event Format", version 0: the header, its escapes, and the extension's keys.
"""

from __future__ import annotations

from dwd.base.formats.audit.events import Outcome
from dwd.base.formats.audit.records import Record
from dwd.base.ids import hex_id
from dwd.base.version import VERSION

_SEVERITIES = {Outcome.OK: 1, Outcome.BEGUN: 1, Outcome.FAILED: 4, Outcome.REFUSED: 6}
_CONTROLS = dict.fromkeys((*range(32), 0x7F, 0x85, 0x2028, 0x2029), "\ufffd")
"""The format has no escape for these, and some readers take them for the end of a line."""
_IN_HEADER = _CONTROLS | str.maketrans({"\\": "\\\\", "|": "\\|"})
_IN_VALUE = _CONTROLS | str.maketrans({"\\": "\\\\", "=": "\\=", "\n": "\\n", "\r": "\\r"})


def cef_line(record: Record) -> str:
    """Returns the event without a newline. Empty fields are left out."""
    act = record.act
    pairs = {
        "rt": str(act.at_ms),
        "externalId": str(record.sequence),
        "deviceExternalId": hex_id(record.node),
        "cat": act.kind.value,
        "outcome": act.outcome.value,
        "reason": act.code,
        "app": act.door,
        "suser": act.user,
        "suid": act.credential,
        "c6a2" if ":" in act.address else "src": act.address,
        "fname": act.target,
        "fileHash": record.hash.hex(),
        "msg": act.detail,
    }
    custom = ("bucket", "request_id", "certificate", "purpose", "before", "after")
    for number, name in enumerate(custom, start=1):
        if text := getattr(act, name):
            pairs |= {f"cs{number}Label": name, f"cs{number}": text}
    action = act.action.translate(_IN_HEADER)
    extension = " ".join(f"{key}={text.translate(_IN_VALUE)}" for key, text in pairs.items() if text)
    return f"CEF:0|dwd|dwd|{VERSION}|{action}|{action} {act.outcome}|{_SEVERITIES[act.outcome]}|{extension}"
