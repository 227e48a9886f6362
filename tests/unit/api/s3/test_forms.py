"""Upload forms: taken apart however they arrive, and judged by their policy."""

import base64
import hmac

import pytest
from hypothesis import given
from hypothesis import strategies as st

from dwd.api.s3.core.forms import FIELDS_BYTES_MAX, Form, FormReader, parse_boundary
from dwd.api.s3.core.post_policy import SizeRange, check_policy, read_form_claim
from dwd.base.errors import DwError, InvalidArgument
from tests.support.fakes.gateway import ACCESS_KEY, SECRET_KEY, gateway
from tests.support.s3.forms import FORM_TYPE, form, policy

NOW_MS = 1_700_000_000_000


@given(
    content=st.one_of(st.binary(max_size=60), st.sampled_from([b"\r\n--XyZ", b"\r\n--Xy", b"\r", b"--XyZ--", b""])),
    cuts=st.lists(st.integers(1, 40), max_size=40),
)
def test_form_is_the_same_however_it_is_cut(content: bytes, cuts: list[int]) -> None:
    if b"\r\n--XyZ" in content:
        content = content.replace(b"\r\n--XyZ", b"?")
    data = form({"KEY": "dir/${filename}", "empty": "", "x-amz-meta-a": "ä\r\nb"}, content)
    reader, found = FormReader(b"XyZ"), b""
    for cut in [*cuts, len(data)]:
        found += reader.feed(data[:cut])
        data = data[cut:]
    assert reader.ended
    assert found == content
    assert reader.form is not None
    assert reader.form.key == "dir/a.txt"
    assert reader.form.fields["x-amz-meta-a"] == "ä\r\nb"


@pytest.mark.parametrize(
    ("data", "code"),
    [
        *((b"--XyZ\r\n%b: v\r\n\r\n" % name, "s3.malformed_form") for name in (b"", b"a b", b"\xff", b"a\nb")),
        (b"--XyZ\r\nno header\r\n\r\n", "s3.malformed_form"),
        (form({"key": "k", "long": "v" * FIELDS_BYTES_MAX}, b""), None),
        (b'--XyZ\r\nContent-Disposition: form-data; name="a"\r\n\r\n' + b"v" * FIELDS_BYTES_MAX, "s3.form_too_large"),
    ],
)
def test_form_that_is_none_is_refused(data: bytes, code: str | None) -> None:
    reader = FormReader(b"XyZ")
    if code is None:
        reader.feed(data)
        return
    with pytest.raises(InvalidArgument) as caught:
        reader.feed(data)
    assert caught.value.code == code


def test_form_is_malformed_when_it_ends_without_any_boundary() -> None:
    reader = FormReader(b"XyZ")
    reader.feed(b"nonsense\r\n\r\n" + b"x" * 100)
    assert reader.missing_file_error().code == "s3.malformed_form"


FOREIGN = "multipart/form-data; boundary=a; é=\udcff"


def test_boundary_is_read_quoted_or_bare() -> None:
    assert parse_boundary('multipart/form-data; boundary="a b"') == b"a b"
    assert parse_boundary("multipart/form-data; boundary=ab; charset=utf-8") == b"ab"
    for text in (
        "",
        "text/plain; boundary=a",
        "multipart/form-data",
        "multipart/form-data; boundary=" + "a" * 71,
        FOREIGN,
    ):
        with pytest.raises(InvalidArgument):
            parse_boundary(text)


def judged(encoded: str, **fields: str) -> SizeRange | None:
    fields["key"] = "dir/k"
    return check_policy(encoded, Form(fields=fields, unexpanded=fields, content_type=""), bucket="bkt", now_ms=NOW_MS)


BASE = ({"BUCKET": "bkt"}, ["starts-with", "$Key", "dir/"])


async def test_policy_may_name_the_filename_variable_except_in_the_key() -> None:
    name = "${filename}"
    fields = {"key": f"dir/{name}", "x-amz-tagging": f"n={name}", "redirect": f"http://a.test/?f={name}"}
    exact = [{one: fields[one]} for one in ("x-amz-tagging", "redirect")]
    async with gateway() as s3:
        await s3.call("PUT", "/bkt")
        for condition, status in (
            ({"key": fields["key"]}, 403),
            ({"x-amz-tagging": f"m={name}"}, 403),
            (["starts-with", "$x-amz-tagging", "n=$"], 403),
            (["starts-with", "$x-amz-tagging", "n=a"], 303),
        ):
            encoded = policy(*BASE, *exact, condition)
            mac = base64.b64encode(hmac.digest(SECRET_KEY.encode(), encoded.encode(), "sha1")).decode()
            signed = {**fields, "policy": encoded, "signature": mac, "AWSAccessKeyId": ACCESS_KEY}
            answer = await s3.call("POST", "/bkt", form(signed, b"x", filename="a+b"), FORM_TYPE)
            assert answer.status == status
        assert answer.headers["location"].startswith("http://a.test/?f=a%2Bb&bucket=")


def test_filename_adds_no_tag_and_no_parameter() -> None:
    names, reader = ("x-amz-tagging", "success_action_redirect"), FormReader(b"XyZ")
    reader.feed(form(dict.fromkeys(names, "n=${filename}"), b"x", filename="a&b=c#"))
    assert reader.form is not None
    assert reader.form.fields == dict.fromkeys(names, "n=a%26b%3Dc%23")


def test_policy_allows_what_it_names() -> None:
    sizes = judged(policy(*BASE, {"acl": "private"}, ["content-length-range", 1, "9"]), acl="private", policy="")
    assert sizes == SizeRange(least=1, most=9)
    assert judged(policy(*BASE), signature="s", **{"x-ignore-this": "v"}) is None


@pytest.mark.parametrize(
    ("encoded", "fields", "code"),
    [
        (policy(*BASE, {"acl": "private"}), {"acl": "public-read"}, "s3.policy_refuses"),
        (policy(*BASE), {"content-type": "text/plain"}, "s3.policy_refuses"),
        (policy({"bucket": "bkt"}), {}, "s3.policy_refuses"),
        (policy(*BASE, expiration="2020-01-01T00:00:00Z"), {}, "s3.policy_refuses"),
        (policy(*BASE, expiration="2100-01-01 00:00:00"), {}, "s3.invalid_policy"),
        (policy(*BASE, {}), {}, "s3.invalid_policy"),
        (policy(*BASE, ["content-length-range", 1]), {}, "s3.invalid_policy"),
        (policy(*BASE, ["content-length-range", 9, 1]), {}, "s3.invalid_policy"),
        (policy(*BASE, ["content-length-range", 0, float("inf")]), {}, "s3.invalid_policy"),
        (policy(*BASE, ["like", "$key", "k"]), {}, "s3.invalid_policy"),
        (base64.b64encode(b"[" * 100_000).decode(), {}, "s3.invalid_policy"),
        ("no base64", {}, "s3.invalid_policy"),
    ],
)
def test_policy_refuses_everything_else(encoded: str, fields: dict[str, str], code: str) -> None:
    with pytest.raises(DwError) as caught:
        judged(encoded, **fields)
    assert caught.value.code == code


def test_form_is_unsigned_or_signed_whole() -> None:
    assert read_form_claim({"key": "k"}) is None
    for fields in ({"policy": "p"}, {"signature": "s", "awsaccesskeyid": "a"}, {"policy": "p", "signature": "s"}):
        with pytest.raises(InvalidArgument):
            read_form_claim(fields)


@pytest.mark.parametrize(
    "parameters",
    [f"x*{'1' * 5_000}=a", 'x="' + ";" * 50_000, "boundary*=idna''%ff; filename*=idna''%ff"],
    ids=["long number", "semicolons", "no charset"],
)
def test_parameters_are_refused_when_they_would_break_or_stall_their_parser(parameters: str) -> None:
    with pytest.raises(InvalidArgument):
        FormReader(b"b").feed(f"--b\r\nContent-Disposition: form-data; name=file; {parameters}\r\n\r\n".encode())
    with pytest.raises(InvalidArgument):
        parse_boundary(f"multipart/form-data; {parameters}")


def test_parameter_does_no_harm_when_it_is_both_numbered_and_not() -> None:
    """Some releases of Python fail on it, and later ones pass over it."""
    try:
        found = parse_boundary("multipart/form-data; boundary=b; x*=a; x*0=b")
    except InvalidArgument as error:
        found = error.code
    assert found in {b"b", "s3.malformed_form"}
