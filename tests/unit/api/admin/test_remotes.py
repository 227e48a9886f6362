"""Remotes as a node's admin service takes them: checked, sealed, never told again."""

from dataclasses import dataclass, field
from types import SimpleNamespace
from typing import Any

import pytest

from dwd.api.admin import remotes
from dwd.api.admin.remotes import RemoteSpec
from dwd.base.errors import DwError, InvalidArgument
from dwd.base.ids import Stamp
from dwd.meta.core.control.commands import SetRemote
from dwd.meta.core.control.queries import RemotesAnswer
from dwd.meta.core.control.remotes import VERSION
from dwd.meta.core.control.rows import KeySource, RemoteRow
from dwd.net.keys.keyring import Keyring, new_keyring
from dwd.net.keys.remote_keys import PURPOSE, decrypt_remote_keys
from tests.unit.api.admin.conftest import CLOCK

SECRET = "a-very-secret-key"


@dataclass
class Control:
    """Takes everything, and answers with the last one."""

    ring: Keyring = field(default_factory=new_keyring)
    proposed: list[SetRemote] = field(default_factory=list)

    async def control(self, command: SetRemote, *, deadline: float) -> None:
        self.proposed.append(command)

    async def read(self, _query: Any, *, deadline: float) -> RemotesAnswer:
        if not self.proposed:
            return RemotesAnswer(remotes=())
        last = self.proposed[-1]
        facts = {name: getattr(last, name) for name in SetRemote.__dataclass_fields__}
        return RemotesAnswer(remotes=(RemoteRow(**facts, changed=Stamp(1)),))

    def context(self) -> Any:
        nodes = (SimpleNamespace(version_newest=VERSION),)
        topology = SimpleNamespace(nodes=nodes, setting=lambda _name: "")
        view = SimpleNamespace(topology=lambda: topology)
        meta = SimpleNamespace(view=view, version=lambda _group: VERSION, control=self.control, read=self.read)
        return SimpleNamespace(
            meta=meta, clock=CLOCK, keyring=lambda: self.ring, deadline=lambda: CLOCK.monotonic() + 10
        )


def wish(**changes: Any) -> RemoteSpec:
    facts: dict[str, Any] = {
        "name": "minio",
        "endpoint": "minio.example.com",
        "region": "",
        "virtual_host": False,
        "authority": b"",
        "source": KeySource.STORED,
        "access_key": "AKID",
        "secret_key": SECRET,
    }
    return RemoteSpec(**{**facts, **changes})


async def test_keys_are_sealed_before_they_leave_the_node() -> None:
    control = Control()
    row = await remotes.set_remote(control.context(), wish(session_token="token"), by="ann")
    assert (row.endpoint, row.region, row.changed_by) == ("https://minio.example.com", "us-east-1", "ann")
    assert SECRET not in repr(control.proposed) + repr(row) + repr(wish())
    opened = decrypt_remote_keys(control.ring.for_purpose(PURPOSE), "minio", row.sealed_keys)
    assert opened == (SECRET, "token")


async def test_new_credentials_keep_the_omitted_settings_also_if_the_endpoint_is_repeated() -> None:
    context = Control().context()
    await remotes.set_remote(context, wish(region="eu-west-1", virtual_host=True), by="ann")
    row = await remotes.set_remote(context, wish(access_key="NEW", virtual_host=None), by="ann")
    assert (row.access_key, row.region, row.virtual_host) == ("NEW", "eu-west-1", True)
    assert not (await remotes.set_remote(context, wish(virtual_host=False), by="ann")).virtual_host


@pytest.mark.parametrize(
    "changes",
    [
        {"endpoint": "ftp://x"},
        {"region": "EU west"},
        {"secret_key": ""},
        {"access_key": "two words"},
        {"session_token": "two\nlines"},
        {"source": KeySource.ENVIRONMENT},
        {"source": KeySource.PROFILE, "access_key": "", "secret_key": ""},
        {"authority": b"no certificate"},
    ],
)
async def test_what_cannot_work_is_refused_at_once(changes: dict[str, Any]) -> None:
    control = Control()
    with pytest.raises(InvalidArgument) as caught:
        await remotes.set_remote(control.context(), wish(**changes), by="ann")
    assert SECRET not in str(caught.value)
    assert control.proposed == []


def test_sources_have_names() -> None:
    assert [remotes.parse_source(remotes.source_name(one)) for one in KeySource] == list(KeySource)
    with pytest.raises(DwError):
        remotes.parse_source("elsewhere")
