"""Concurrent small reads take each step together, unless a write is in progress."""

import pytest

from dwd.api.s3 import server
from tests.support.fakes.gateway import Gateway, gateway


def record_step(monkeypatch, steps, name):
    step = getattr(server, name)

    def record(*arguments, **options):
        steps.append(name)
        return step(*arguments, **options)

    monkeypatch.setattr(server, name, record)


@pytest.mark.parametrize("is_writing", [False, True])
async def test_reads_take_each_step_together_unless_a_write_is_in_progress(monkeypatch, is_writing):
    async with gateway() as running:
        await running.call("PUT", "/bkt")
        clients = [Gateway(port=running.port, server=running.server, objects=running.objects) for _ in range(3)]
        for number, client in enumerate(clients):
            await client.call("PUT", f"/bkt/{number}", b"%d" % number)
        if is_writing:
            await running.send(running.signed("PUT", "/bkt/slow", b"late", {"Expect": "100-continue"}))
            assert (await running.receive()).status == 100
        steps, names = [], ["route", "_check_head", "Exchange", "send"]
        for name in names:
            record_step(monkeypatch, steps, name)
        for number, client in enumerate(clients):
            client.push(client.signed("GET", f"/bkt/{number}"))
        assert [(await client.receive()).body for client in clients] == [b"0", b"1", b"2"]
        assert steps == (names * 3 if is_writing else [name for name in names for _ in clients])
        for client in (running, *clients):
            client.forget()
