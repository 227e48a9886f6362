"""Syslog messages, framed for TLS.

    LENGTH SP <PRIORITY>1 SP TIMESTAMP SP CLUSTER SP dwd SP NODE SP KIND SP [meta sequenceId="N"] SP MESSAGE

Source: RFC 5424, sections 6 and 7.3.1; RFC 5425, section 4.3.
"""

from collections.abc import Sequence
from dataclasses import asdict, replace
from typing import Any

from dwd.base.formats.audit.cef import cef_line
from dwd.base.formats.audit.events import Outcome, encode_event
from dwd.base.formats.audit.records import Record
from dwd.base.ids import hex_id
from dwd.features.audit.siem.core.events import ecs_event, is_finding, json_line
from dwd.features.audit.siem.core.sinks import Sink, SinkKind
from dwd.objects.s3protocol.dates import iso_date

MESSAGE_BYTES_DEFAULT = 8_000
"""The default size limit of a syslog message.

By default rsyslog splits a message of about 8 KiB or more, and reads the rest as further messages.
"""
CUT = "...[cut]"
_LOG_AUDIT = 13
_WARNING, _NOTICE, _INFORMATIONAL = 4, 5, 6
_SEVERITIES = {Outcome.REFUSED: _WARNING, Outcome.FAILED: _NOTICE}
_SEQUENCE_MAX = 2**31 - 1


def encode_frames(sink: Sink, records: Sequence[Record], cluster: str) -> bytes:
    messages = (_format_within_limit(sink, record, cluster) for record in records)
    return b"".join(b"%d %s" % (len(message), message) for message in messages)


def _format_within_limit(sink: Sink, record: Record, cluster: str) -> bytes:
    """Cuts the longest texts of a record until its message fits, so that it stays valid JSON or CEF."""
    message, length = _format_message(sink, record, cluster), sink.message_bytes_max
    while length and len(message) > sink.message_bytes_max:
        length = length * 3 // 4
        texts = ((name, text) for name, text in asdict(record.act).items() if type(text) is str)
        cut: dict[str, Any] = {name: text[:length] + CUT for name, text in texts if len(text) > length + len(CUT)}
        message = _format_message(sink, replace(record, body=encode_event(replace(record.act, **cut))), cluster)
    return message


def _format_message(sink: Sink, record: Record, cluster: str) -> bytes:
    act = record.act
    severity = _WARNING if is_finding(act) else _SEVERITIES.get(act.outcome, _INFORMATIONAL)
    head = (
        f"<{_LOG_AUDIT * 8 + severity}>1 {iso_date(act.at_ms)} {cluster or '-'} dwd {hex_id(record.node)} {act.kind} "
        f'[meta sequenceId="{(record.sequence - 1) % _SEQUENCE_MAX + 1}"] '
    )
    if sink.kind is SinkKind.CEF:
        # There is no byte order mark: rsyslog would pass it on, and readers of CEF expect "CEF:" first.
        return (head + cef_line(record)).encode()
    return head.encode() + json_line(ecs_event(record, cluster))[:-1]
