"""Calls the API server of Kubernetes from inside a pod, as the pod's service account.

The token is read for each call, because the kubelet replaces it. No connection is kept between calls.

Source: kubernetes.io, "Accessing the Kubernetes API from a Pod" and "Kubernetes API Concepts".
"""

import asyncio
import json
import ssl
from collections.abc import Mapping
from pathlib import Path

from yarl import URL

from dwd.base.errors import Conflict, DwError, InvalidArgument, NotFound, PermissionDenied, Unavailable
from dwd.features.upgrade.kubernetes.core.objects import Document, Resource
from dwd.net.http.egress import HTTP_FAILURES, describe_http_failure, open_local_session, receive_json
from dwd.net.http.tls import client_context

CALL_SECONDS = 10.0
ANSWER_BYTES_MAX = 4 << 20
"""The response size limit, which exceeds the largest object that Kubernetes stores."""
REASON_CHARACTERS_MAX = 400
FIELD_MANAGER = "dwd"


class PodApi:
    """An HTTPS client for the Kubernetes API that authenticates as the pod's service account."""

    def __init__(self, account_dir: Path, env: Mapping[str, str]) -> None:
        self._account_dir = account_dir
        self._host = env.get("KUBERNETES_SERVICE_HOST", "")
        self._port = env.get("KUBERNETES_SERVICE_PORT", "443")

    async def get(self, resource: Resource, name: str) -> Document:
        return await self._call("GET", resource, name, None)

    async def patch(self, resource: Resource, name: str, changes: Document) -> Document:
        return await self._call("PATCH", resource, name, changes)

    async def delete(self, resource: Resource, name: str, *, uid: str) -> None:
        await self._call("DELETE", resource, name, {"preconditions": {"uid": uid}})

    async def _call(self, method: str, resource: Resource, name: str, body: Document | None) -> Document:
        token, namespace, tls = await asyncio.to_thread(self._read_account)
        patching = method == "PATCH"
        headers = {
            "Authorization": f"Bearer {token}",
            "Content-Type": "application/strategic-merge-patch+json" if patching else "application/json",
            "Accept-Encoding": "identity",
        }
        try:
            url = URL.build(scheme="https", host=self._host, port=int(self._port), path=resource.path(namespace, name))
            async with (
                asyncio.timeout(CALL_SECONDS),
                open_local_session(headers=headers) as session,
                session.request(
                    method,
                    url.with_query(fieldManager=FIELD_MANAGER) if patching else url,
                    data=None if body is None else json.dumps(body).encode(),
                    ssl=tls,
                    allow_redirects=False,
                ) as answer,
            ):
                status, document = answer.status, await receive_json(answer, ANSWER_BYTES_MAX) or {}
        except HTTP_FAILURES as error:
            # The cause is dropped: aiohttp's errors hold the headers, and so the token.
            raise _make_unreachable_error(describe_http_failure(error, CALL_SECONDS)) from None
        if status >= 300:
            raise _translate_error(status, resource, name, document)
        if not _is_success_response(document, method, name):
            raise _make_unreachable_error("its response is invalid")
        return document

    def _read_account(self) -> tuple[str, str, ssl.SSLContext]:
        hint = "use [kubernetes] only in pods of the Helm chart, which mount their service account token"
        if not self._host:
            raise InvalidArgument("kubernetes.no_pod", "KUBERNETES_SERVICE_HOST is not set", hint=hint)
        try:
            token, namespace = ((self._account_dir / name).read_text().strip() for name in ("token", "namespace"))
            return token, namespace, client_context((self._account_dir / "ca.crt").read_bytes())
        except (OSError, ValueError) as error:
            raise InvalidArgument(
                "kubernetes.no_pod", f"no service account found in {self._account_dir}", hint=hint
            ) from error


def _is_success_response(document: Document, method: str, name: str) -> bool:
    """Returns whether the response shows success: the named object or, for a deletion, a Status."""
    match document:
        case {"kind": "Status", "status": "Success"}:
            return method == "DELETE"
        case {"metadata": {"name": str(named)}}:
            return named == name
        case _:
            return False


def _make_unreachable_error(why: str) -> Unavailable:
    return Unavailable(
        "kubernetes.unreachable",
        f"the Kubernetes API server is unreachable: {why}",
        hint="check that network policies allow the pods to reach it",
    )


def _translate_error(status: int, resource: Resource, name: str, answer: Document) -> DwError:
    if answer.get("kind") != "Status":  # a proxy's 404 does not say that the object is gone
        return _make_unreachable_error(f"received status {status} in a response that is not from an API server")
    what = f"{resource.kind} {name}"
    # The API server may quote a patch that it refuses.
    reason = answer.get("reason" if resource is Resource.SECRET else "message", status)
    message = f"Kubernetes rejected the request for {what}: {str(reason)[:REASON_CHARACTERS_MAX]}"
    match status:
        case 404:
            return NotFound(
                "kubernetes.not_found", f"{what} not found in Kubernetes", hint="run `helm upgrade` to create it again"
            )
        case 409:
            return Conflict("kubernetes.changed", f"{what} was modified concurrently", hint="try again")
        case 403:
            hint = "change `replicas` with helm, not with kubectl; upgrades require the Helm value upgrades.managed"
            return PermissionDenied("kubernetes.forbidden", message, hint=hint)
        case 400 | 422:
            return InvalidArgument("kubernetes.refused", message, hint="check the admission policies of the namespace")
        case _:  # also 401: the kubelet replaces a token that has run out
            return _make_unreachable_error(f"it responded with status {status}")
