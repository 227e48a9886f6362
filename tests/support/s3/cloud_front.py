"""A proxy on loopback before a real S3 server. It counts requests, has outages, and answers as a cloud documents.

Source: Backblaze "S3 Put Object" and "S3 Delete Objects"; Cloudflare "R2 S3 API compatibility" and "5xx errors";
Wasabi's RequestRateLimitExceeded; AWS "Error responses".
"""

import http.client
import itertools
import threading
from contextlib import closing, contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qs, urlsplit

PASSING = {"aws": (503, "SlowDown"), "b2": (500, "InternalError"), "r2": (524, "")}
PASSING["wasabi"] = (400, "RequestRateLimitExceeded")
NO_TAGS = {"b2": (400, "InvalidArgument"), "r2": (501, "NotImplemented")}
PASSING_EVERY = 17


class Front(ThreadingHTTPServer):
    request_queue_size = 128

    def __init__(self, endpoint: str, cloud: str) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.behind, self.cloud = urlsplit(endpoint).netloc, cloud
        self.endpoint = f"http://127.0.0.1:{self.server_port}"
        self.is_down, self.requests = False, 0
        self.copies = 0
        """How many copies within the server have succeeded."""
        self.downloads = 0
        self._numbers = itertools.count(1)

    def handle_error(self, *_arguments) -> None:
        """Ignores the connections that a killed node leaves."""

    def find_refusal(self, method, query, headers, body) -> tuple[int, str] | None:
        self.requests = next(self._numbers)
        if self.cloud in PASSING and not self.requests % PASSING_EVERY:
            return PASSING[self.cloud]
        if "x-amz-tagging" in headers or "tagging" in query:
            return NO_TAGS.get(self.cloud)
        if self.cloud == "b2" and method == "PUT" and ("if-match" in headers or "if-none-match" in headers):
            return 501, "NotImplemented"
        return (400, "MalformedXML") if self.cloud == "b2" and "delete" in query and b"<ETag>" in body else None


class _Handler(BaseHTTPRequestHandler):
    protocol_version, disable_nagle_algorithm = "HTTP/1.1", True

    def log_message(self, *_arguments) -> None:
        """Logs nothing."""

    def serve(self) -> None:
        body = self.rfile.read(length := int(self.headers.get("content-length", 0)))
        if self.server.is_down or len(body) < length:
            self.close_connection = True
            return
        query = parse_qs(urlsplit(self.path).query, keep_blank_values=True)
        if refusal := self.server.find_refusal(self.command, query, self.headers, body):
            status, headers, data = refusal[0], [], f"<Error><Code>{refusal[1]}</Code></Error>".encode()
        else:
            with closing(http.client.HTTPConnection(self.server.behind, timeout=60)) as link:
                link.request(self.command, self.path, body or None, dict(self.headers))
                answer = link.getresponse()
                status, headers, data = answer.status, answer.getheaders(), answer.read()
            if "x-amz-copy-source" in self.headers and status == 200:
                self.server.copies += 1
            if self.command == "GET" and not query and status in {200, 206}:
                self.server.downloads += 1
        if self.server.cloud == "b2" and all(name.lower() != "cache-control" for name, _ in headers):
            headers.append(("Cache-Control", "max-age=600"))  # the bucket's default
        self.send_response_only(status)
        for name, value in headers:
            if name.lower() not in {"transfer-encoding", "connection"}:
                self.send_header(name, value)
        if all(name.lower() != "content-length" for name, _ in headers):
            self.send_header("Content-Length", str(len(data)))
        self.end_headers()
        self.wfile.write(b"" if self.command == "HEAD" else data)

    do_GET = do_PUT = do_POST = do_HEAD = do_DELETE = serve  # noqa: N815 - the base class looks for these names


@contextmanager
def serve_front(endpoint: str, cloud: str = ""):
    with Front(endpoint, cloud) as front:
        threading.Thread(target=front.serve_forever, daemon=True).start()
        try:
            yield front
        finally:
            front.shutdown()
