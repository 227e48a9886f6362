"""What clients say of encryption: read as it is meant, or refused by name; a customer's key is never shown."""

import pytest

from dwd.api.s3.core.encryption import (
    bucket_encryption_document,
    encryption_headers,
    parse_customer_key,
    parse_encryption_headers,
    read_bucket_encryption,
    reject_sse_headers,
)
from dwd.base.errors import InvalidArgument
from dwd.base.work import run_to_completion
from dwd.objects.core.encryption_options import (
    NO_OPTIONS,
)
from dwd.objects.encryption import NOT_ENCRYPTED, Encryption, EncryptionMode
from tests.support.s3.requests import KEY, MINE, SSE, named

CLUSTER = Encryption(mode=EncryptionMode.CLUSTER)


@pytest.mark.parametrize(
    ("headers", "wanted"),
    [
        ({}, None),
        ({SSE: "AES256"}, CLUSTER),
        ({SSE: "aws:kms", f"{SSE}-aws-kms-key-id": "payroll"}, named("payroll")),
        ({SSE: "aws:kms", f"{SSE}-aws-kms-key-id": "arn:aws:kms:eu-1:12:key/payroll"}, named("payroll")),
        ({SSE: "aws:kms"}, named("")),
        (MINE, Encryption(mode=EncryptionMode.CUSTOMER_KEY, customer_key=KEY)),
    ],
)
def test_wishes_are_read(headers: dict[str, str], wanted: Encryption | None) -> None:
    assert parse_encryption_headers(headers, secure=True) == wanted


@pytest.mark.parametrize(
    ("headers", "code"),
    [
        ({SSE: "rot13"}, "s3.invalid_argument"),
        ({SSE: "aws:kms:dsse"}, "s3.invalid_argument"),
        ({SSE: "AES256", f"{SSE}-aws-kms-key-id": "k"}, "s3.invalid_argument"),
        ({f"{SSE}-aws-kms-key-id": "k"}, "s3.invalid_argument"),
        ({**MINE, SSE: "AES256"}, "s3.invalid_argument"),
        ({**MINE, f"{SSE}-customer-algorithm": "DES"}, "s3.invalid_encryption_algorithm"),
        ({**MINE, f"{SSE}-customer-key": "c2hvcnQ="}, "s3.invalid_argument"),
        ({**MINE, f"{SSE}-customer-key-md5": "AAAAAAAAAAAAAAAAAAAAAA=="}, "s3.invalid_argument"),
        ({f"{SSE}-customer-key-md5": "AAAA"}, "s3.invalid_encryption_algorithm"),
    ],
)
def test_wishes_are_refused_by_name_when_they_cannot_be_obeyed(headers: dict[str, str], code: str) -> None:
    with pytest.raises(InvalidArgument) as caught:
        parse_encryption_headers(headers, secure=True)
    assert caught.value.code == code
    assert headers.get(f"{SSE}-customer-key", "\0") not in str(caught.value) + repr(caught.value.fields)


def test_a_customers_key_is_refused_when_anybody_on_the_way_could_read_it() -> None:
    with pytest.raises(InvalidArgument, match="secure connection"):
        parse_customer_key(MINE, secure=False)
    assert parse_customer_key(MINE, secure=True) == KEY
    assert KEY.hex() not in repr(parse_encryption_headers(MINE, secure=True))


def test_a_wish_is_refused_when_nothing_is_stored() -> None:
    with pytest.raises(InvalidArgument, match="not supported"):
        reject_sse_headers({SSE: "AES256"})


def test_answers_tell_who_holds_the_key() -> None:
    assert encryption_headers(NOT_ENCRYPTED, {}) == {}
    assert encryption_headers(CLUSTER, {}) == {SSE: "AES256"}
    assert encryption_headers(named("p"), {}) == {SSE: "aws:kms", f"{SSE}-aws-kms-key-id": "p"}
    mine = encryption_headers(Encryption(mode=EncryptionMode.CUSTOMER_KEY), MINE)
    assert mine[f"{SSE}-customer-key-MD5"] == MINE[f"{SSE}-customer-key-md5"]


@pytest.mark.parametrize("encryption", [CLUSTER, named("payroll")])
def test_a_buckets_encryption_is_told_as_it_was_set(encryption: Encryption) -> None:
    assert run_to_completion(read_bucket_encryption(bucket_encryption_document(encryption, NO_OPTIONS))) == (
        encryption,
        NO_OPTIONS,
    )


@pytest.mark.parametrize("rules", ["", "<Rule/>", "<Rule><A/></Rule><Rule/>"])
def test_a_document_is_refused_when_it_has_not_one_rule(rules: str) -> None:
    document = f"<ServerSideEncryptionConfiguration>{rules}</ServerSideEncryptionConfiguration>"
    with pytest.raises(InvalidArgument) as caught:
        run_to_completion(read_bucket_encryption(document.encode()))
    assert caught.value.code == "s3.malformed_xml"
