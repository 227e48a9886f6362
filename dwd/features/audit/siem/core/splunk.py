"""Formats requests for Splunk's HTTP Event Collector and parses its responses.

Source: Splunk Enterprise, "Format events for HTTP Event Collector" and its table of error codes, and "About HTTP Event
Collector Indexer Acknowledgment".
Hazard: unless the token has indexer acknowledgment, a success says only that the collector has the events in memory.
"""

from collections.abc import Sequence
from hashlib import sha256
from itertools import pairwise

from dwd.base.formats.audit.records import Record
from dwd.features.audit.siem.core.events import ecs_event, json_line, json_object
from dwd.features.audit.siem.core.sinks import Receipt, Sink

_ACCEPTED_CODES = (0, 24, 25)
"""The response codes that mean success. 24 and 25 warn of a nearly full queue, but the events are accepted."""
_BAD_EVENT_CODES = (6, 12, 13, 15)
_GATEWAY_ERRORS = (502, 503, 504)
_GUID_BOUNDS = (0, 8, 12, 16, 20, 32)
_MEANINGS = {
    1: "the token is disabled",
    4: "the token is invalid",
    7: "the index is invalid",
    9: "the server is busy",
}
ACK_PATH = "/services/collector/ack"


def path(_: Sink) -> str:
    return "/services/collector/event"


def headers(sink: Sink, secret: str) -> dict[str, str]:
    digits = sha256(f"{sink.name}:{sink.changed_unix_ms}".encode()).hexdigest()
    channel = "-".join(digits[start:end] for start, end in pairwise(_GUID_BOUNDS))
    return {
        "Authorization": f"Splunk {secret}",
        "Content-Type": "application/json",
        "X-Splunk-Request-Channel": channel,
    }


def find_ack_id(answer: bytes) -> int | None:
    """Returns the number under which the collector will confirm that it has indexed a batch, if it does so."""
    response = json_object(answer)
    return next((number for name in ("ackId", "ackID") if type(number := response.get(name)) is int), None)


def encode_ack_query(ack_id: int) -> bytes:
    return json_line({"acks": [ack_id]})


def is_indexed(answer: bytes, ack_id: int) -> bool:
    acks = json_object(answer).get("acks")
    return isinstance(acks, dict) and acks.get(str(ack_id)) is True


def body(sink: Sink, records: Sequence[Record], cluster: str) -> bytes:
    shared = {"host": cluster, "source": "dwd", "sourcetype": "dwd:audit"}
    if sink.index:
        shared["index"] = sink.index
    return b"".join(
        json_line({"time": record.act.at_ms / 1000, **shared, "event": ecs_event(record, cluster)})
        for record in records
    )


def receipt(status: int, answer: bytes, count: int) -> Receipt:
    """Parses the collector's response into the number of events accepted and the reason for any failure."""
    response = json_object(answer)
    code, number = response.get("code"), response.get("invalid-event-number")
    if type(code) is not int:
        failure = f"the server returned {status}, but not a valid collector response"
        return Receipt(taken=0, failure=failure, blames_event=status == 413, may_have_crashed=status in _GATEWAY_ERRORS)
    if status == 200 and code in _ACCEPTED_CODES:
        return Receipt(taken=count)
    # Collectors count the event at which they stopped from 0 or from 1. To send one twice is the lesser harm.
    taken = number - 1 if type(number) is int and 0 < number <= count else 0
    failure = f"the server returned {status}: {_MEANINGS.get(code, f'code {code % 1000}')}"
    return Receipt(taken=taken, failure=failure, blames_event=status == 413 or code in _BAD_EVENT_CODES)
