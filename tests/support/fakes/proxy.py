"""A real tinyproxy, at which alone the name HOST resolves. Its upstream leads every name to 127.0.0.1."""

import select
import shutil
import socket
import socketserver
import subprocess
import threading
from contextlib import ExitStack, contextmanager, suppress
from types import SimpleNamespace

import pytest

from tests.support.daemons.harness import until

HOST = "far.test"
PASSWORD = "password-of-the-proxy"


class _LoopbackSocks(socketserver.StreamRequestHandler):
    """Source: RFC 1928."""

    def handle(self):
        self.rfile.read(self.rfile.read(2)[1])
        self.wfile.write(b"\5\0")
        self.rfile.read(self.rfile.read(5)[4])
        self.server.ports.append(port := int.from_bytes(self.rfile.read(2)))
        with suppress(OSError), socket.create_connection(("127.0.0.1", port)) as far:
            self.wfile.write(b"\5\0\0\1" + bytes(6))
            while data := (ready := select.select([far, self.request], [], [])[0][0]).recv(65536):
                (self.request if ready is far else far).sendall(data)


def _is_listening(port):
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


def rename(url):
    return url.replace("127.0.0.1", HOST)


@contextmanager
def run_tinyproxy(folder):
    """Yields its `url`, a file of `credentials`, the `ports` that it connected to, and `tls` files for HOST."""
    if not (shutil.which("tinyproxy") and shutil.which("openssl")):
        pytest.skip("tinyproxy or openssl is not installed")
    tls, credentials, config = (folder / "far.pem", folder / "far.key"), folder / "credentials", folder / "proxy.conf"
    request = f"openssl req -x509 -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256 -subj /CN={HOST}".split()
    request += ["-addext", f"subjectAltName=DNS:{HOST},IP:127.0.0.1", "-out", tls[0], "-keyout", tls[1]]
    subprocess.run(request, check=True, capture_output=True)
    credentials.write_text(f"ann:{PASSWORD}\n")
    with ExitStack() as stack:
        upstream = stack.enter_context(socketserver.ThreadingTCPServer(("127.0.0.1", 0), _LoopbackSocks))
        upstream.daemon_threads, upstream.ports = True, []
        upstream.socket.listen(128)
        threading.Thread(target=upstream.serve_forever, args=(0.05,), daemon=True).start()
        stack.callback(upstream.shutdown)
        with socket.create_server(("127.0.0.1", 0)) as unused:
            port = unused.getsockname()[1]
        config.write_text(
            f"Listen 127.0.0.1\nPort {port}\nTimeout 600\nMaxClients 200\nBasicAuth ann {PASSWORD}\n"
            f"Upstream socks5 127.0.0.1:{upstream.server_address[1]}\n"
        )
        command = ["tinyproxy", "-d", "-c", config]
        stack.callback(stack.enter_context(subprocess.Popen(command, stdout=subprocess.DEVNULL)).kill)
        until("tinyproxy listens", lambda: _is_listening(port))
        yield SimpleNamespace(url=f"http://127.0.0.1:{port}", credentials=credentials, ports=upstream.ports, tls=tls)
