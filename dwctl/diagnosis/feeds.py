"""Follows the requests or the logs of all nodes, and reports what was missed."""

import time
from collections.abc import Callable, Iterator

from dwctl.gaps import incomplete_error
from dwctl.output import Output
from dwctl.session import Client, admin
from dwd.base.errors import DeadlineExceeded, Unavailable
from dwd.base.feed_gaps import describe_gaps
lazy from dwd.pb.admin.v1.diagnosis_pb2 import FeedPage, FeedRequest

STREAM_SECONDS = 45.0
"""The timeout of one stream. A node ends it earlier, so only a hung node or a stalled reader reaches this."""
RECONNECT_SECONDS = 1.0


class Feed:
    """Reads rounds of pages, one page for each node. If the node that it talks to fails, it continues with another."""

    def __init__(self, sink: Output, context: str | None, build_request: Callable[[Client], FeedRequest]) -> None:
        self._sink, self._context, self._build_request = sink, context, build_request
        self._errors: dict[str, str] = {}
        self.has_gaps = False

    def iter_rounds(self) -> Iterator[list[FeedPage]]:
        """Yields rounds, which are empty while no node answers. Raises DwError if the first fails or no retry helps."""
        request: FeedRequest | None = None
        is_connected = False
        while True:
            try:
                with admin(self._context) as client:
                    request = request or self._build_request(client)
                    for pages in self._read_stream(client, request):
                        is_connected = True
                        yield pages
            except (Unavailable, DeadlineExceeded) as error:
                if not self._errors:
                    raise
                if is_connected:
                    self._sink.note(f"trying other nodes: {error.message}")
                is_connected, self.has_gaps = False, True
                yield []
                time.sleep(RECONNECT_SECONDS)

    def _read_stream(self, client: Client, request: FeedRequest) -> Iterator[list[FeedPage]]:
        pages: list[FeedPage] = []
        for page in client.stream(client.diagnosis.FollowFeed, request, seconds=STREAM_SECONDS):
            pages.append(page)
            if page.ends_round:
                for read in pages:
                    self._advance(request, read)
                yield pages
                pages = []

    def _advance(self, request: FeedRequest, page: FeedPage) -> None:
        if not page.error:
            request.cursors[page.node].CopyFrom(page.cursor)
        for gap in describe_gaps(page, self._errors):
            self.has_gaps = True
            self._sink.error(
                incomplete_error(gap, "see `dwctl status`" if page.error or page.has_silent_process else "")
            )


def format_moment(unix_ms: int) -> str:
    """Formats a time in UTC, with milliseconds."""
    return f"{time.strftime('%Y-%m-%dT%H:%M:%S', time.gmtime(unix_ms // 1_000))}.{unix_ms % 1_000:03}Z"
