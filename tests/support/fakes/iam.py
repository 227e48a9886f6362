"""One node with S3, STS and the admin services for users and policies, and an OIDC provider that tests can corrupt."""

import asyncio
import json
from collections.abc import AsyncIterator
from contextlib import ExitStack, asynccontextmanager, closing
from dataclasses import dataclass, field, replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import boto3
import jwt
from aiohttp import web
from aiohttp.test_utils import TestServer
from botocore.config import Config
from botocore.exceptions import ClientError
from cryptography.hazmat.primitives.asymmetric import ec

from dwd.api.admin.context import OPERATOR
from dwd.api.admin.rpc.browsing import BrowsingServicer
from dwd.api.admin.rpc.bucket_access import BucketAccessServicer
from dwd.api.admin.rpc.iam import IamServicer
from dwd.api.admin.rpc.servicer import AdminServicer
from dwd.api.iam.handler import IamApi
from dwd.api.iam.minio.admin_api import MinioAdminApi
from dwd.api.s3.minio.services import MinioServices
from dwd.api.s3.options import GatewayOptions
from dwd.api.s3.rpc.bucket_configuration import BucketConfigurationServicer
from dwd.net.middleware.chain import Middleware
from dwd.net.pki.peers import Peer, PeerKind
from dwd.net.rpc.guard import bind_caller
from dwd.objects.credentials import ControlCredentials
from dwd.objects.iam.issuer import SessionIssuer
from dwd.objects.notifications.live_feed import LiveFeed
from dwd.objects.values import Caller, ObjectHeaders
from dwd.pb.admin.v1 import access_pb2, admin_pb2, browsing_pb2, bucket_configuration_pb2, iam_pb2
from tests.support.fakes.gateway import gateway
from tests.support.fakes.meta_nodes import CLOCK, soon
from tests.support.fakes.object_node import object_node
from tests.support.objects.bodies import BytesBody

OK, DENIED = "ok", "AccessDenied"
_session = boto3.session.Session()


def policy(*statements: tuple[str, str, str], **more: Any) -> str:
    """Each statement is an effect, an action and a resource."""
    listed = [{"Effect": e, "Action": f"s3:{a}", "Resource": f"arn:aws:s3:::{r}", **more} for e, a, r in statements]
    return json.dumps({"Version": "2012-10-17", "Statement": listed})


@dataclass
class Later:
    """The system's clock, which a test can put forward."""

    seconds: float = 0

    def unix_ms(self) -> int:
        return CLOCK.unix_ms() + int(self.seconds * 1_000)

    def monotonic(self) -> float:
        return CLOCK.monotonic() + self.seconds


class Client:
    """boto3, for the event loop that also serves it."""

    def __init__(self, world: World, key: str, secret: str, token: str | None = None) -> None:
        self.key, self._world, self._made = key, world, {}
        self._keys = {"aws_access_key_id": key, "aws_secret_access_key": secret, "aws_session_token": token}

    def of(self, service: str) -> Any:
        if service not in self._made:
            config = Config(retries={"total_max_attempts": 1}, signature_version="s3v4" if service == "s3" else None)
            made = _session.client(service, "us-east-1", endpoint_url=self._world.url, config=config, **self._keys)
            self._made[service] = self._world.ending.enter_context(closing(made))
        return self._made[service]

    async def call(self, method: str, **parameters: Any) -> Any:
        service = "sts" if method.startswith(("assume", "get_caller", "get_session")) else "s3"
        return await asyncio.to_thread(getattr(self.of(service), method), **parameters)

    async def code(self, method: str, **parameters: Any) -> str:
        try:
            await self.call(method, **parameters)
        except ClientError as error:
            return str(error.response["Error"]["Code"])
        return OK

    async def get(self, path: str) -> str:
        bucket, _, key = path.partition("/")
        return await self.code("get_object", Bucket=bucket, Key=key)

    async def put(self, path: str) -> str:
        bucket, _, key = path.partition("/")
        return await self.code("put_object", Bucket=bucket, Key=key, Body=b"x")

    async def buckets(self) -> list[str]:
        return [one["Name"] for one in (await self.call("list_buckets"))["Buckets"]]

    async def session(self, method: str, **parameters: Any) -> Client:
        found = (await self.call(method, **parameters))["Credentials"]
        return Client(self._world, found["AccessKeyId"], found["SecretAccessKey"], found["SessionToken"])


@dataclass
class World:
    node: Any
    context: Any
    ending: ExitStack
    clock: Later
    url: str = ""
    seen: list[Any] = field(default_factory=list)
    """The finished requests."""

    async def admin(self, method: str, **fields: Any) -> Any:
        """Calls a method of the admin API."""
        for module, servicer in (
            (iam_pb2, IamServicer),
            (admin_pb2, AdminServicer),
            (access_pb2, BucketAccessServicer),
            (browsing_pb2, BrowsingServicer),
            (bucket_configuration_pb2, lambda context: BucketConfigurationServicer(context.objects, OPERATOR, soon)),
        ):
            (service,) = module.DESCRIPTOR.services_by_name.values()
            if method in service.methods_by_name:
                request = getattr(module, service.methods_by_name[method].input_type.name)(**fields)
                with bind_caller(Peer(kind=PeerKind.OPERATOR, name="op", node_id=None, expires_unix_ms=0)):
                    return await getattr(servicer(self.context), method)(request, None)
        raise LookupError(method)

    async def key(self, user: str, **fields: Any) -> Client:
        made = await self.admin("CreateAccessKey", user=user, **fields)
        return Client(self, made.id, made.secret or fields["secret"])

    async def user(self, name: str, **fields: Any) -> Client:
        await self.admin("CreateUser", name=name, **fields)
        return await self.key(name)


def admin_context(node: Any, clock: Any = CLOCK) -> Any:
    return SimpleNamespace(meta=node.meta, objects=node.service, keyring=lambda: node.ring, deadline=soon, clock=clock)


@asynccontextmanager
async def serving(node: Any, **options: Any) -> AsyncIterator[World]:
    clock, middleware = Later(), Middleware()
    keys = ControlCredentials(node.meta.view, node.meta.freshness, node.ring, clock=clock)
    issuer = SessionIssuer(node.meta, node.ring, clock)
    with ExitStack() as ending:
        async with gateway(GatewayOptions(port=0, **options), node.service, keys, middleware=middleware) as running:
            running.server.issuer = lambda: asyncio.sleep(0, issuer)
            world = World(node, admin_context(node, clock), ending, clock, f"http://127.0.0.1:{running.port}")
            iam_api = IamApi(world.context)
            running.server.iam = lambda: asyncio.sleep(0, iam_api)
            admin_api = MinioAdminApi(world.context)
            running.server.minio = MinioServices(
                objects=node.context,
                credentials=keys,
                feed=LiveFeed(node.meta, CLOCK, "us-east-1"),
                admission=running.server.admission,
                load_admin=lambda: asyncio.sleep(0, admin_api),
            )
            middleware.observers.append(world.seen.append)
            yield world


@asynccontextmanager
async def iam_world(root: Path, **options: Any) -> AsyncIterator[World]:
    """The user owner was given the buckets one and two, each with the objects a/k and b/k."""
    async with object_node(root) as node, serving(node, **options) as world:
        await world.admin("CreateUser", name="owner")
        owner = Caller(user="owner", access_key="", admin=False)
        for bucket in ("one", "two"):
            await node.service.create_bucket(replace(owner, admin=True), bucket, deadline=soon())
            for key in ("a/k", "b/k"):
                await node.service.put(owner, bucket, key, BytesBody(b"x"), headers=ObjectHeaders(), deadline=soon())
        yield world


class Provider:
    """`answer` replaces every response. `requests` counts those for its keys."""

    def __init__(self) -> None:
        self.issuer, self.requests, self.answer = "", 0, None
        self.rotate()

    def rotate(self) -> None:
        self.key = ec.generate_private_key(ec.SECP256R1())
        self.public = jwt.algorithms.ECAlgorithm.to_jwk(self.key.public_key(), as_dict=True)
        self.public["kid"] = self.public["x"]

    def claims(self, **changes: Any) -> dict[str, Any]:
        claims = {"iss": self.issuer, "aud": "dwd", "sub": "app:etl", "exp": CLOCK.unix_ms() // 1_000 + 9_000} | changes
        return {name: value for name, value in claims.items() if value is not None}

    def token(self, **changes: Any) -> str:
        return jwt.encode(self.claims(**changes), jwt.Key.load(self.key, "ES256"), headers={"kid": self.public["kid"]})

    async def serve(self, request: web.Request) -> web.Response:
        self.requests += request.path == "/keys"
        if self.answer is not None:
            return await self.answer()
        discovery = {"issuer": self.issuer, "jwks_uri": f"{self.issuer}/keys"}
        return web.json_response({"keys": [self.public]} if request.path == "/keys" else discovery)


@asynccontextmanager
async def oidc_provider() -> AsyncIterator[Provider]:
    provider, application = Provider(), web.Application()
    application.router.add_get("/{path:.*}", provider.serve)
    async with TestServer(application) as server:
        provider.issuer = f"http://127.0.0.1:{server.port}"
        yield provider


async def share(world: World, bucket: str, key: str, seconds: int = 60) -> Any:
    world.context.s3 = lambda: SimpleNamespace(region="us-east-1")
    return await world.admin("ShareObject", bucket=bucket, key=key, seconds=seconds, endpoint=world.url)
