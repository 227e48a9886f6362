"""Syslog messages, framed for TLS.

    LENGTH SP <PRIORITY>1 SP TIMESTAMP SP CLUSTER SP dwd SP NODE SP KIND SP [meta sequenceId="N"] SP MESSAGE

Source: RFC 5424, sections 6 and 7.3.1; RFC 5425, section 4.3.
"""

from __future__ import annotations

from codecs import BOM_UTF8
from collections.abc import Sequence

from dwd.base.audit.acts import Outcome
from dwd.base.audit.cef import cef_line
from dwd.base.audit.records import Record
from dwd.base.ids import hex_id
from dwd.s3protocol.dates import iso_date
from dwd.siem.core.events import ecs_event, is_finding, json_line
from dwd.siem.core.sinks import Sink, SinkKind

_LOG_AUDIT = 13
_WARNING, _NOTICE, _INFORMATIONAL = 4, 5, 6
_SEVERITIES = {Outcome.REFUSED: _WARNING, Outcome.FAILED: _NOTICE}
_SEQUENCE_MAX = 2**31 - 1


def frames(sink: Sink, records: Sequence[Record], cluster: str) -> bytes:
    messages = (_message(sink, one, cluster) for one in records)
    return b"".join(b"%d %s" % (len(message), message) for message in messages)


def _message(sink: Sink, record: Record, cluster: str) -> bytes:
    act = record.act
    severity = _WARNING if is_finding(act) else _SEVERITIES.get(act.outcome, _INFORMATIONAL)
    head = (
        f"<{_LOG_AUDIT * 8 + severity}>1 {iso_date(act.at_ms)} {cluster or '-'} dwd {hex_id(record.node)} {act.kind} "
        f'[meta sequenceId="{(record.sequence - 1) % _SEQUENCE_MAX + 1}"] '
    )
    if sink.kind is SinkKind.CEF:
        line = cef_line(record)
        # Readers of CEF expect no byte order mark, so it stands only where the RFC needs it.
        return head.encode() + (b"" if line.isascii() else BOM_UTF8) + line.encode()
    return head.encode() + json_line(ecs_event(record, cluster))[:-1]
