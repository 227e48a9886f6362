"""Changes of a settings file that open a node to other machines."""

import socket

import pytest

from dwctl.dev.layout import free_ports
from dwd.base.errors import DwError, StorageFailed
from dwd.node.config import drafts
from dwd.node.config.drafts import (
    change_config,
    list_joining_values,
    list_open_values,
    load_draft,
    parse_reachable_address,
)
from dwd.node.config.settings_text import list_toml_values, set_toml_values
from dwd.node.setup import join
from dwd.runtime.clock import SystemClock
from dwd.runtime.config.values import Address


@pytest.mark.parametrize(
    "text",
    [
        "",
        "# mine\n[listen]\n# grpc = 1\n[node]\nname = 'a'",
        "# mine\r\n[ listen ]\r\ngrpc='old'\r\n",
        "listen.grpc = 'old'\n[[device]]\npath = '/a'\n",
        "[cluster]\nseeds = [\n 'a:1',\n]\n[[device]]\npath = '/a'\n[[device]]\npath = '/b'\nweight = 2\n",
    ],
)
def test_values_are_set_and_removed_and_all_else_stays(text):
    values = {"listen.grpc": 'a "b"', "cluster.verify_moves": "false", "device[0].path": "/new"}
    changed = set_toml_values(text, values | {"node.name": ""})
    assert list_toml_values(changed) == {k: v for k, v in list_toml_values(text).items() if k != "node.name"} | values
    assert changed.count("#") == text.count("#")


def test_file_that_cannot_be_edited_by_lines_is_refused():
    with pytest.raises(DwError, match="how the file is written"):
        set_toml_values("listen = {s3 = ':1'}", {"listen.grpc": ":2"})


@pytest.mark.parametrize("text", ["localhost", "127.0.0.1:7400", "0.0.0.0", ":7400", "a b", "fd00::1", "n1:0", ""])
def test_address_that_other_machines_cannot_use_is_refused(text):
    with pytest.raises(DwError, match="cannot use"):
        parse_reachable_address(text, 7400)


def test_joining_node_opens_itself_only_to_another_machine_and_without_an_address_of_its_own(monkeypatch):
    monkeypatch.setattr(drafts, "_find_own_host", lambda _: "fd00::2")
    peer, defaults = Address.parse("[fd00::1]:7400"), load_draft("", {})
    assert list_joining_values(defaults, peer) == {
        "listen.advertise": "[fd00::2]:7400",
        "listen.grpc": "[::]:7400",
        "listen.regions": "[::]:7410",
        "rpc.bulk_port": "7403",
    }
    assert not list_joining_values(defaults, Address.parse("127.0.0.1:7400"))
    assert not list_joining_values(load_draft("", {"DWD_LISTEN_GRPC": "127.0.0.1:7400"}), peer)


def test_node_that_listens_on_one_network_is_opened_only_to_that():
    settings = load_draft("", {"DWD_LISTEN_GRPC": "10.0.0.1:7400"})
    assert list_open_values(settings, settings.advertise)["listen.regions"] == "10.0.0.1:7410"


def test_join_leaves_the_file_of_an_existing_node(tmp_path, monkeypatch):
    monkeypatch.setattr(join.identities, "exists", lambda _: True)
    ports = dict(zip(("s3", "admin", "grpc", "new"), (f"127.0.0.1:{port}" for port in free_ports(4)), strict=True))
    values = {f"listen.{key}": ports[key] for key in ("s3", "admin", "grpc")}
    text = set_toml_values("", values | {"node.identity_dir": str(tmp_path / "identity")})
    (config := tmp_path / "dwd.toml").write_text(text)
    join.prepare_machine(load_draft(text, {}), config, {}, "token", s3=ports["new"], clock=SystemClock())
    assert config.read_text() == text


def test_file_stays_as_it_is_when_the_port_is_taken_or_a_variable_overrides_it(tmp_path):
    listen = {f"listen.{key}": f"127.0.0.1:{port}" for key, port in zip(("s3", "admin"), free_ports(2), strict=True)}
    (config := tmp_path / "dwd.toml").write_text(text := set_toml_values("", listen))
    with socket.create_server(("127.0.0.1", 0)) as taken:
        values = {"listen.grpc": f"127.0.0.1:{taken.getsockname()[1]}"}
        with pytest.raises(DwError, match="cannot listen"):
            change_config(config, values, {})
    with pytest.raises(DwError, match="DWD_LISTEN_GRPC overrides"):
        change_config(config, values, {"DWD_LISTEN_GRPC": "127.0.0.1:1"})
    assert config.read_text() == text
    assert str(change_config(config, values, {}).listen.grpc) == values["listen.grpc"]


def test_file_that_cannot_be_written_names_the_values_and_the_restart(tmp_path, monkeypatch):
    def refuse(*_):
        raise StorageFailed("storage.failed", "EACCES")

    monkeypatch.setattr(drafts, "check_listeners", lambda *_: ())
    monkeypatch.setattr(drafts, "rewrite", refuse)
    (config := tmp_path / "dwd.toml").touch()
    with pytest.raises(DwError) as raised:
        change_config(config, {"rpc.bulk_port": "7403"}, {})
    assert "set rpc.bulk_port to 7403" in raised.value.hint
    assert "dwctl node restart" in raised.value.hint
