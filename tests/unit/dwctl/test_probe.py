"""Finding out why no node answers has a deadline of its own."""

import socket
import threading

from dwctl import probe


def test_probe_gives_up_on_a_silent_name_server(monkeypatch):
    over = threading.Event()
    monkeypatch.setattr(probe, "STEP_SECONDS", 0.01)
    monkeypatch.setattr(socket, "getaddrinfo", lambda *_, **__: over.wait(5) and [])
    try:
        assert "the name server is not responding" in probe.probe("node.invalid:7400", None, "").finding
    finally:
        over.set()
