"""What the trail hears of calls that gRPC refuses."""

from typing import Any

import grpc
import pytest

from dwctl.client import channel_options
from dwd.api.admin.rpc.middleware.interceptor import GrpcInterceptor
from dwd.base.errors import PermissionDenied
from dwd.base.validation.rates import Rate
from dwd.meta.core.control.rows import Role, TokenRole
from dwd.net.pki.authority import create_authority
from dwd.net.rpc.server import RpcServer
from dwd.node.serving.token_listener import TokenAdmission
from dwd.pb.admin.v1 import admin_pb2, admin_pb2_grpc
from tests.support.node.token_listener import Door
from tests.unit.net.middleware.conftest import Watched
from tests.unit.net.rpc.conftest import CLUSTER, SkewedClock, World


@pytest.mark.parametrize("late", [False, True], ids=["unread", "read as with a certificate"])
async def test_refusal_by_role_names_the_bucket(watched: Watched, late: bool) -> None:
    class Refusing(TokenAdmission):
        passes = False

        def check(self, *_: Any, **__: Any) -> None:
            self.passes = late and not self.passes
            if not self.passes:
                raise PermissionDenied("access.role", "not an auditor")

    clock = SkewedClock()
    tokens: Any = Door()
    generated: Any = admin_pb2_grpc
    credential = World(authority=create_authority(CLUSTER, clock=clock), clock=clock).node(1)
    admission = Refusing(tokens, tokens, clock, Rate(per_second=1, burst=9))
    server = RpcServer("127.0.0.1:0", credential, admission, clock=clock, bearers=admission)
    server.set_interceptor(GrpcInterceptor(watched.middleware, lambda _: Role.AUDITOR))
    server.add(lambda it: generated.add_AdminServicer_to_server(generated.AdminServicer(), it))
    address, trust = f"127.0.0.1:{await server.start()}", grpc.ssl_channel_credentials(credential.authority)
    metadata = [("authorization", f"Bearer {tokens.add(TokenRole.AUDITOR)}")]
    async with grpc.aio.secure_channel(address, trust, channel_options()) as channel:
        stub = generated.AdminStub(channel)
        await stub.CreateBucket(admin_pb2.CreateBucketRequest(name="new"), metadata=metadata).code()
        upload: Any = {"bucket": "old", "key": "k"}
        await stub.PutObject(iter([admin_pb2.PutObjectRequest(head=upload)]), metadata=metadata).code()
    await server.stop(0)
    assert watched.news() == ["admin:CreateBucket new refused access.role", "admin:PutObject old k refused access.role"]
