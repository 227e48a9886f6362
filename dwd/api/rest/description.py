"""Assembles the REST API, and its OpenAPI description at GET /api/v1/openapi.json."""

from collections.abc import Iterable, Mapping
from functools import cache
from types import MappingProxyType

from dwd.api.admin.rpc.invoker import AdminInvoker
from dwd.api.rest.blobs.table import ENDPOINTS
from dwd.api.rest.core.openapi import PATH, build_openapi_document
from dwd.api.rest.core.operations import JSON, Answer, Content, Operation
from dwd.api.rest.core.problems import encode
from dwd.api.rest.core.routing import Template
from dwd.api.rest.exchange import Endpoint, Exchange
from dwd.api.rest.rpc.table import admin_endpoints, admin_tags
from dwd.api.s3.exchange import Reply
from dwd.base.version import VERSION

NO_TAGS: Mapping[str, str] = MappingProxyType({})
OPERATION = Operation(
    name="describe",
    method="GET",
    path=Template(PATH),
    tag="health",
    summary="Get this OpenAPI document",
    answers={200: Answer("An OpenAPI document.", Content(schema={"type": "object"}))},
)


def all_endpoints(invoker: AdminInvoker, added: Iterable[Endpoint], probes: Iterable[Endpoint]) -> tuple[Endpoint, ...]:
    """Returns all REST endpoints. It builds the schemas of all services, so call it in a thread."""
    endpoints = (*ENDPOINTS, *added, *admin_endpoints(invoker), *probes)
    return (*endpoints, build_openapi_endpoint(endpoints, VERSION, admin_tags()))


def build_openapi_endpoint(endpoints: Iterable[Endpoint], version: str, tags: Mapping[str, str] = NO_TAGS) -> Endpoint:
    """Returns the endpoint that serves the OpenAPI document. `tags` maps tags to their descriptions."""
    operations = [*(endpoint.operation for endpoint in endpoints), OPERATION]

    @cache
    def encode_document() -> bytes:
        return encode(build_openapi_document(operations, version, tags))

    async def serve_document(_exchange: Exchange) -> Reply:
        return Reply(headers={"Content-Type": JSON}, body=encode_document())

    return Endpoint(operation=OPERATION, handle=serve_document)
