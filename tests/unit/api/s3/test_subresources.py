"""Unknown query parameters are ignored, and no subresource is taken for one."""

import botocore.session
import pytest

from dwd.api.s3.core.head import parse_head
from dwd.api.s3.core.routing import SUB_RESOURCES, route
from tests.support.s3.requests import code_of


@pytest.mark.parametrize("method", ["GET", "HEAD", "PUT", "DELETE"])
def test_unknown_parameters_change_no_operation(method: str) -> None:
    for path, query in (("/b", "1421925028&v=1"), ("/b/k", "1421925028&v=&download&usage=avatar&ACL=private")):
        assert route(parse_head(method, f"{path}?{query}", {})) is route(parse_head(method, path, {}))


@pytest.mark.parametrize(
    "target",
    [
        *("/b?newSetting", "/b/k?Tagging", "/b/k?taging", "/b/k?tags", "/b/k?legalHold=", "/b/k?retnetion"),
        *("/b/k?acls", "/b/k?versionid=1&partnumber=1", "/b/k?upload_id=u&part_number=1"),
    ],
)
def test_misspelt_subresource_neither_replaces_nor_deletes(target: str) -> None:
    for method in ("PUT", "DELETE"):
        assert code_of(route, parse_head(method, target, {})) == "s3.not_implemented"
    assert route(parse_head("GET", target, {})).value in {"ListObjects", "GetObject"}


def test_every_subresource_of_the_model_is_known() -> None:
    model = botocore.session.get_session().get_service_model("s3")
    targets = [model.operation_model(name).http["requestUri"] for name in model.operation_names]
    named = {name for target in targets for name, value in parse_head("GET", target, {}).pairs if not value}
    assert {"acl"} < named <= SUB_RESOURCES


@pytest.mark.parametrize("target", ["/b/k?part&partNumber=1&uploadId=u", "/b/k?part", "/b?default-storage-class"])
def test_unsupported_subresource_is_refused_with_every_method(target: str) -> None:
    for method in ("GET", "HEAD", "PUT", "POST", "DELETE"):
        assert code_of(route, parse_head(method, target, {})) == "s3.not_implemented"


@pytest.mark.parametrize("query", ["annotation&tagging", "uploadId=u&renameObject", "append&position=0"])
def test_request_is_refused_when_any_subresource_is_not_offered(query: str) -> None:
    assert code_of(route, parse_head("PUT", f"/b/k?{query}", {})) == "s3.not_implemented"
