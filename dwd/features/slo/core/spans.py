"""Computes with spans of time. A span is a pair of Unix seconds, which includes its start and excludes its end."""

from collections.abc import Iterable

Span = tuple[int, int]


def unite(spans: Iterable[Span]) -> tuple[Span, ...]:
    """Returns the same time as sorted spans that neither touch nor are empty."""
    united: list[Span] = []
    for start, end in sorted(span for span in spans if span[0] < span[1]):
        if united and start <= united[-1][1]:
            united[-1] = (united[-1][0], max(end, united[-1][1]))
        else:
            united.append((start, end))
    return tuple(united)


def clip(spans: Iterable[Span], start: int, end: int) -> tuple[Span, ...]:
    """Returns the parts of the spans that lie between `start` and `end`."""
    return tuple((max(first, start), min(last, end)) for first, last in spans if max(first, start) < min(last, end))


def subtract(span: Span, others: Iterable[Span]) -> tuple[Span, ...]:
    """Returns the parts of `span` that none of the others covers."""
    start, end = span
    parts = []
    for first, last in unite(clip(others, start, end)):
        parts.append((start, first))
        start = last
    return unite((*parts, (start, end)))


def count_seconds(spans: Iterable[Span]) -> int:
    return sum(end - start for start, end in spans)
