"""Flow control of gRPC that does not depend on the machine."""

import pytest

from dwd.net.rpc import options


def fix_windows(monkeypatch: pytest.MonkeyPatch) -> None:
    """Keeps HTTP/2 windows at their first size.

    gRPC widens them by the bandwidth that it measures. A test that fills a stream would not know how much that takes.
    """
    monkeypatch.setattr(options, "_BOTH", (*options._BOTH, ("grpc.http2.bdp_probe", 0)))
