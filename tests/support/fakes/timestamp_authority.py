"""A time-stamping authority on loopback, whose answers `openssl ts` makes."""

import subprocess
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

CONFIG = """
[tsa]
default_tsa = own
[own]
serial = serial
signer_digest = sha256
default_policy = 1.2.3.4.1
digests = sha256
ess_cert_id_alg = sha256
[req]
distinguished_name = name
[name]
[root]
basicConstraints = critical, CA:true
keyUsage = critical, keyCertSign
[signer]
extendedKeyUsage = critical, timeStamping
"""


class Authority:
    """`certificate` is the file of its root. While `canned` is set, that is the answer to everything."""

    def __init__(self, directory: Path) -> None:
        directory.mkdir()
        self.directory, self.certificate = directory, directory / "root.pem"
        self.url, self.last = "", b""
        self.canned: bytes | None = None
        (directory / "conf").write_text(CONFIG)
        (directory / "serial").write_text("01")
        new = "req -x509 -config conf -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256 -days 2"
        self.openssl(f"{new} -subj /CN=root -extensions root -keyout root.key -out root.pem")
        self.openssl(
            f"{new} -subj /CN=tsa -extensions signer -keyout tsa.key -out tsa.pem -CA root.pem -CAkey root.key"
        )

    def openssl(self, words: str) -> bytes:
        return subprocess.run(["openssl", *words.split()], cwd=self.directory, check=True, capture_output=True).stdout

    def answer(self, request: bytes) -> bytes:
        if self.canned is not None:
            return self.canned
        (self.directory / "query").write_bytes(request)
        self.last = self.openssl("ts -reply -config conf -queryfile query -signer tsa.pem -inkey tsa.key")
        return self.last


@contextmanager
def timestamp_authority(directory: Path) -> Iterator[Authority]:
    authority = Authority(directory)

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            answer = authority.answer(self.rfile.read(int(self.headers["Content-Length"])))
            self.send_response(200)
            self.send_header("Content-Length", str(len(answer)))
            self.end_headers()
            self.wfile.write(answer)

        def log_message(self, *_: object) -> None:
            """Keeps the output of tests clean."""

    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        authority.url = f"http://127.0.0.1:{server.server_port}/tsr"
        thread = threading.Thread(target=server.serve_forever, args=(0.01,))
        thread.start()
        try:
            yield authority
        finally:
            server.shutdown()
            thread.join()
