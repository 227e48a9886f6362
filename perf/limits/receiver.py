"""A local HTTP server that stands in for webhooks and SIEMs. It runs until the benchmark ends."""

import threading
from collections import Counter
from functools import cache
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

NETWORKS = ("127.0.0.1/32",)
requests: Counter[str] = Counter()
"""How many requests came with each path, and with each Authorization header."""


class _Handler(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        self.rfile.read(int(self.headers["Content-Length"]))
        requests.update([self.path, self.headers.get("Authorization", "")])
        self.send_response(200)
        self.send_header("Content-Length", str(len(body := b'{"text":"Success","code":0}')))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_: object) -> None:
        pass


class _Server(ThreadingHTTPServer):
    request_queue_size = 128


@cache
def start_receiver() -> str:
    """Returns the server's origin."""
    server = _Server(("127.0.0.1", 0), _Handler)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return f"http://127.0.0.1:{server.server_port}"
