"""Strangers cannot keep more threads busy with deriving keys than the limit allows."""

import asyncio
import threading
from types import SimpleNamespace
from typing import Any

import pytest
from scramp import ScramMechanism

from dwd.features.sql.postgres.scram import Verifier


async def test_one_thread_derives_when_clients_hang_up(monkeypatch: pytest.MonkeyPatch) -> None:
    begun, go_on, threads = threading.Event(), threading.Event(), set()

    def derive(*_: object) -> tuple[bytes, ...]:
        threads.add(threading.get_ident())
        if not begun.is_set():
            begun.set()
            go_on.wait(10)
        return (b"",) * 4

    monkeypatch.setattr(ScramMechanism, "make_auth_info", derive)
    wrong: Any = SimpleNamespace(salt=b"salt", signature=lambda *_: None)
    verifier = Verifier()
    async with asyncio.TaskGroup() as clients:
        first = clients.create_task(verifier.verify_proof(wrong, "", None))
        await asyncio.to_thread(begun.wait, 10)
        first.cancel()
        second = clients.create_task(verifier.verify_proof(wrong, "", None))
        done, _ = await asyncio.wait([second], timeout=0.1)
        go_on.set()
    assert not done
    assert len(threads) == 1
