"""Only the API server's own answers count.

Source: Kubernetes, "API Conventions", under "Response Status Kind".
"""

import ssl
from pathlib import Path

import pytest
from aiohttp import test_utils, web

from dwd.base.errors import NotFound, Unavailable
from dwd.features.upgrade.kubernetes.api import PodApi
from dwd.features.upgrade.kubernetes.core.objects import Resource
from tests.support.s3.certificate import self_signed


async def test_answer_of_a_proxy_is_neither_a_missing_object_nor_a_result(tmp_path: Path) -> None:
    answers: list[web.Response] = []

    async def answer(_: web.BaseRequest) -> web.Response:
        return answers.pop()

    certificate, key = self_signed(tmp_path)
    tls = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    tls.load_cert_chain(certificate, key)
    for name, text in {"token": "t", "namespace": "n", "ca.crt": certificate.read_text()}.items():
        (tmp_path / name).write_text(text)
    server = test_utils.RawTestServer(answer)
    await server.start_server(ssl=tls)
    async with server:
        api = PodApi(tmp_path, {"KUBERNETES_SERVICE_HOST": "127.0.0.1", "KUBERNETES_SERVICE_PORT": str(server.port)})
        for status, text in ((404, "<html>"), (404, '{"error": "no route"}'), (200, '{"ok": 1}'), (200, "[" * 100_000)):
            answers.append(web.Response(status=status, text=text))
            with pytest.raises(Unavailable):
                await api.get(Resource.POD, "dwd-0")
        answers.append(web.json_response({"kind": "Status", "reason": "NotFound"}, status=404))
        with pytest.raises(NotFound):
            await api.get(Resource.POD, "dwd-0")
        for deleted in ({"kind": "Status", "status": "Success"}, {"metadata": {"name": "dwd-0"}}):
            answers.append(web.json_response(deleted))
            await api.delete(Resource.POD, "dwd-0", uid="u")
