"""Converts a sampled trace into spans of OpenTelemetry's data model.

The clocks of two nodes are never compared. Spans that came back from another process are centred in the span that
requested them, assuming equal network delay in both directions.
"""

import json
import secrets
from collections.abc import Iterator, Mapping
from dataclasses import replace
from functools import lru_cache
from itertools import islice
from typing import Any

from opentelemetry.sdk.resources import Resource
from opentelemetry.sdk.trace import ReadableSpan
from opentelemetry.sdk.util.instrumentation import InstrumentationScope
from opentelemetry.trace import SpanContext, SpanKind, Status, StatusCode, TraceFlags

from dwd.base.frozen import frozen
from dwd.base.ids import hex_id
from dwd.runtime.observability.sampling import Kept

EXPORTED_SPANS_MAX = 1_024
SCOPE = InstrumentationScope("dwd")


@frozen
class _SpanPosition:
    """The position of a span in its trace. Times count from `origin_ns`. `is_entry` marks a process's first span."""

    trace_id: int
    node: str
    names: Mapping[int, str]
    origin_ns: int
    parent: SpanContext | None
    is_entry: bool


@lru_cache(maxsize=1_024)
def build_node_resource(node: str) -> Resource:
    return Resource({"service.name": "dwd", "service.instance.id": node})


def decode_spans(kept: Kept, node: str, names: Mapping[int, str]) -> list[ReadableSpan]:
    """Decodes a trace into spans, the root first.

    `node` is the name of the node that answered the client. `names` maps the IDs of other nodes to their names.
    """
    position = _SpanPosition(
        trace_id=int(kept.trace_id, 16),
        node=node,
        names=names,
        origin_ns=kept.began_unix_ns,
        parent=None,
        is_entry=True,
    )
    return list(islice(_unpack_span_tree(json.loads(kept.encoded), position), EXPORTED_SPANS_MAX))


def _unpack_span_tree(packed: Any, position: _SpanPosition) -> Iterator[ReadableSpan]:
    name, start, end, error, attributes, children = packed
    context = SpanContext(position.trace_id, secrets.randbits(63) + 1, False, TraceFlags(TraceFlags.SAMPLED))
    start_ns, end_ns = position.origin_ns + int(start) * 1_000, position.origin_ns + int(end) * 1_000
    yield ReadableSpan(
        name=str(name),
        context=context,
        parent=position.parent,
        resource=build_node_resource(position.node),
        attributes=dict(attributes) | ({"error.type": str(error)} if error else {}),
        kind=SpanKind.SERVER if position.is_entry else SpanKind.INTERNAL,
        status=Status(StatusCode.ERROR, str(error)) if error else Status(),
        start_time=start_ns,
        end_time=end_ns,
        instrumentation_scope=SCOPE,
    )
    below = replace(position, parent=context, is_entry=False)
    for child in children:
        match child:
            case [int(peer), str(encoded)]:
                node = position.names.get(peer, hex_id(peer)) if peer else position.node
                yield from _decode_remote_spans(encoded, replace(below, node=node, is_entry=True), start_ns, end_ns)
            case _:
                yield from _unpack_span_tree(child, below)


def _decode_remote_spans(encoded: str, position: _SpanPosition, asked_ns: int, answered_ns: int) -> list[ReadableSpan]:
    """Decodes another process's spans. Returns an empty list on failure, since a newer node may use another format."""
    try:
        packed = json.loads(encoded)
        transit_ns = max(0, answered_ns - asked_ns - int(packed[2]) * 1_000)
        return list(_unpack_span_tree(packed, replace(position, origin_ns=asked_ns + transit_ns // 2)))
    except ValueError, TypeError, LookupError, OverflowError, RecursionError:
        return []
