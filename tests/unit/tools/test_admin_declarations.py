"""The way from a method's `access` option to the decision about a call."""

import runpy
from pathlib import Path

import pytest
from google.protobuf.descriptor_pb2 import FileDescriptorProto

from dwd.api.plugins import feature, registry
from dwd.api.plugins.access import PREFIX, Access, decode_access
from dwd.base.errors import PermissionDenied
from dwd.base.ids import NodeId
from dwd.meta.core.control.rows import Role
from dwd.net.middleware.request import Effect
from dwd.net.pki.peers import Peer, PeerKind
from dwd.node.membership.directory import Membership
from dwd.pb.admin.v1 import options_pb2
from tests.support.node.rows import members
from tools.admin_declarations import render_access


@pytest.fixture
def service(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> feature.Service:
    """A service in which only the method Declared has the option."""
    file = FileDescriptorProto(name="dwd/admin/v1/added.proto")
    methods = file.service.add(name="Added").method
    option = options_pb2.MethodAccess(roles=["ADMIN", "AUDITOR"], nodes=True, effect="LIST", approval="NOT_NEEDED")
    methods.add(name="Declared").options.Extensions[options_pb2.access].CopyFrom(option)
    methods.add(name="Forgotten")
    table = tmp_path / "access.py"
    table.write_text(render_access([FileDescriptorProto.FromString(options_pb2.DESCRIPTOR.serialized_pb), file]))
    monkeypatch.setattr(feature, "SERVICES", runpy.run_path(str(table))["SERVICES"])
    return feature.declare_service("Added", "added:servicer")


def test_service_has_the_rights_that_its_options_declare(service: feature.Service) -> None:
    declared = Access(roles=frozenset({Role.ADMIN, Role.AUDITOR}), nodes=True, effect=Effect.LIST, is_harmless=True)
    assert (service.proto, service.access) == ("added", {"Declared": declared})


def test_method_without_the_option_is_refused(service: feature.Service, monkeypatch: pytest.MonkeyPatch) -> None:
    for method, access in service.access.items():
        monkeypatch.setitem(registry.METHODS, f"{PREFIX}Added/{method}", access)
    membership = Membership(NodeId(1), {})
    membership.update(members(1, 2))
    node = Peer(kind=PeerKind.NODE, name="n2", node_id=NodeId(2), expires_unix_ms=0, key=b"")
    membership.check(node, f"{PREFIX}Added/Declared")
    with pytest.raises(PermissionDenied):
        membership.check(node, f"{PREFIX}Added/Forgotten")


def test_empty_option_allows_nobody() -> None:
    assert decode_access({}) == Access()
