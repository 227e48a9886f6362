"""Builds the OpenAPI document from the operations' declarations. Source: OpenAPI 3.1.0."""

from collections.abc import Iterable, Mapping

from dwd.api.rest.core.models import Problem, schemas_of
from dwd.api.rest.core.operations import REFERENCE, TEXT, Answer, Content, Operation, Parameter, Schema
from dwd.api.rest.core.problems import MEDIA_TYPE

PATH = "/api/v1/openapi.json"
_ABOUT = """Object storage for applications, and all `dwctl` operations for operators.

All operations except those in `health` require a token: `Authorization: Bearer TOKEN`. Operators create tokens with
`dwctl token create`. Every response has an `X-Request-Id` header. Errors are problem documents (RFC 9457) with a
stable `code` and a recommended action in `next`."""
_TAGS = {
    "blobs": "Objects and their buckets, for applications without an S3 client.",
    "health": "Health probes and metrics of one node. They require no token.",
}
_EXAMPLE = {
    "type": "about:blank",
    "title": "Not Found",
    "status": 404,
    "detail": "object 'cat.jpg' not found in bucket 'photos'",
    "code": "objects.no_such_key",
    "next": "check the name, or list the parent resource to see what exists",
    "retryable": False,
    "request_id": "3f1c0a9d5e000000001c",
    "fields": {"bucket": "photos", "key": "cat.jpg"},
}


def build_openapi_document(operations: Iterable[Operation], version: str, tags: Mapping[str, str]) -> dict[str, object]:
    """Returns the OpenAPI document. `tags` maps each tag to its description."""
    paths: dict[str, dict[str, object]] = {}
    schemas: dict[str, Schema] = schemas_of(Problem)
    used = set[str]()
    for operation in operations:
        paths.setdefault(operation.path.openapi_path, {})[operation.method.lower()] = _describe_operation(operation)
        schemas |= operation.schemas
        used.add(operation.tag)
    return {
        "openapi": "3.1.0",
        "info": {"title": "dwd", "version": version, "description": _ABOUT},
        "tags": [{"name": tag, "description": {**_TAGS, **tags}.get(tag, "")} for tag in sorted(used)],
        "paths": dict(sorted(paths.items())),
        "components": {
            "schemas": dict(sorted(schemas.items())),
            "securitySchemes": {"token": {"type": "http", "scheme": "bearer"}},
            "responses": {
                "Problem": {
                    "description": "The request failed.",
                    "headers": _describe_headers({"X-Request-Id": "Identifies the request in the node's log."}),
                    "content": {MEDIA_TYPE: {"schema": {"$ref": REFERENCE + "Problem"}, "example": _EXAMPLE}},
                }
            },
        },
    }


def _describe_operation(operation: Operation) -> dict[str, object]:
    description = operation.description
    if operation.roles:
        description += ("\n\n" if description else "") + f"Roles: {', '.join(operation.roles)}."
    spec: dict[str, object] = {
        "operationId": operation.name,
        "tags": [operation.tag],
        "summary": operation.summary,
        "description": description,
        "security": [{"token": []}] if operation.roles else [],
        "responses": {
            **{str(status): _describe_response(answer) for status, answer in operation.answers.items()},
            "4XX": {"$ref": "#/components/responses/Problem"},
            "5XX": {"$ref": "#/components/responses/Problem"},
        },
    }
    if operation.parameters:
        spec["parameters"] = [_describe_parameter(parameter) for parameter in operation.parameters]
    if operation.body is not None:
        spec["requestBody"] = {"required": operation.body.required, "content": _describe_content(operation.body)}
    return spec


def _describe_parameter(parameter: Parameter) -> dict[str, object]:
    spec: dict[str, object] = {
        "name": parameter.name,
        "in": parameter.place.value,
        "required": parameter.required,
        "description": parameter.description,
        "schema": parameter.schema,
    }
    return spec if parameter.example is None else {**spec, "example": parameter.example}


def _describe_response(answer: Answer) -> dict[str, object]:
    spec: dict[str, object] = {"description": answer.description}
    if answer.headers:
        spec["headers"] = _describe_headers(answer.headers)
    if answer.content is not None:
        spec["content"] = _describe_content(answer.content, *answer.alternatives)
    return spec


def _describe_content(*forms: Content) -> dict[str, object]:
    return {
        form.media_type: {"schema": form.schema}
        if form.example is None
        else {"schema": form.schema, "example": form.example}
        for form in forms
    }


def _describe_headers(headers: Mapping[str, str]) -> dict[str, object]:
    return {name: {"description": text, "schema": TEXT} for name, text in headers.items()}
