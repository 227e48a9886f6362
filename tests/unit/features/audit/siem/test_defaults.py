"""The port and the message size of a sink for which none was given."""

import socket
from dataclasses import replace

import pytest

from dwd.base.errors import InvalidArgument
from dwd.base.json_form import from_json
from dwd.features.audit.siem.core import syslog
from dwd.features.audit.siem.core.sinks import Sink, SinkKind, validate_sink, vendor_port
from dwd.features.audit.siem.delivery import choose_port, with_message_size
from tests.support.fakes.audit_nodes import act
from tests.support.fakes.memory_audit_log import MemoryAuditLog

SYSLOG = Sink(name="soc", kind=SinkKind.SYSLOG, endpoint="tls://logs:6514")


@pytest.mark.parametrize("listening", [(), ("web",), ("vendor",), ("web", "vendor")])
async def test_vendor_port_is_used_unless_only_the_web_port_is_open(listening: tuple[str, ...]) -> None:
    with socket.socket() as web, socket.socket() as vendor:
        sinks = {}
        for name, server in {"web": web, "vendor": vendor}.items():
            server.bind(("127.0.0.1", 0))
            if name in listening:
                server.listen()
            endpoint = f"https://127.0.0.1:{server.getsockname()[1]}"
            sinks[name] = Sink(name="soc", kind=SinkKind.SPLUNK, endpoint=endpoint, networks=("127.0.0.1",))
        port = vendor.getsockname()[1]
        assert await choose_port(sinks["web"], port, None) == sinks["web" if listening == ("web",) else "vendor"]
        for old in sinks.values():
            assert await choose_port(sinks["web"], port, old) == old


def test_port_is_chosen_only_for_https_without_one() -> None:
    sinks = (Sink(name="s", kind=SinkKind.ELASTIC, endpoint=one) for one in ("HTTPS://h/", "https://h:443", "http://h"))
    assert [vendor_port(one) for one in sinks] == [9200, None, None]


def test_sink_of_release_1_1_gets_whole_messages_even_when_it_is_replaced() -> None:
    old, trail = from_json(Sink, b'{"name":"soc","kind":"syslog","endpoint":"tls://logs:6514"}'), MemoryAuditLog()
    trail.note(act(1, after="x" * 20_000))
    for sink in (old, with_message_size(SYSLOG, old, is_given=False)):
        assert b"x" * 20_000 in syslog.encode_frames(sink, trail.records, "prod")


@pytest.mark.parametrize(("is_given", "size"), [(False, 8_000), (True, 0)])
def test_new_sink_has_a_limit_by_default(is_given: bool, size: int) -> None:
    assert with_message_size(SYSLOG, None, is_given=is_given).message_bytes_max == size


def test_size_is_refused_when_it_cannot_be_obeyed() -> None:
    sized = replace(SYSLOG, message_bytes_max=9_000)
    for bad in (replace(sized, message_bytes_max=100), replace(sized, kind=SinkKind.SPLUNK, endpoint="https://h")):
        with pytest.raises(InvalidArgument, match="message size"):
            validate_sink(bad, "token")
