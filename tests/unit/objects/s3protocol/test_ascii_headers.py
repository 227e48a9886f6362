"""Standard headers keep their meaning when their text is not ASCII."""

import pytest

from dwd.objects.s3protocol.ascii_headers import encode_ascii_header


@pytest.mark.parametrize(
    ("stored", "sent"),
    [
        ('attachment; filename="ü.html"', "attachment; filename=\"_.html\"; filename*=UTF-8''%C3%BC.html"),
        ("inline;FileName = ü a ; size=3", "inline;FileName=\"_ a\"; FileName*=UTF-8''%C3%BC%20a; size=3"),
        (r'attachment; filename="ü;a=\""', "attachment; filename=\"_;a=_\"; filename*=UTF-8''%C3%BC%3Ba%3D%22"),
        ("attachment; filename=ü; filename*=UTF-8''ö%20", "attachment; filename=\"_\"; filename*=UTF-8''%C3%B6%20"),
        ('filename="ü', "filename=\"_\"; filename*=UTF-8''%C3%BC"),
        ("attachment; ü", "attachment; %C3%BC"),
    ],
)
def test_disposition_keeps_its_type_and_file_name(stored: str, sent: str) -> None:
    assert encode_ascii_header("Content-Disposition", stored) == sent


@pytest.mark.parametrize(
    ("name", "stored", "sent"),
    [
        ("Content-Type", "text/plain; n=ü; charset=utf-8", "text/plain; n=\"_\"; n*=UTF-8''%C3%BC; charset=utf-8"),
        ("Cache-Control", 'no-store, note="ü"', 'no-store, note="%C3%BC"'),
        ("x-amz-website-redirect-location", "/ü?a=%20#b", "/%C3%BC?a=%20#b"),
        ("x-amz-meta-name", "ü", "=?utf-8?b?w7w=?="),
    ],
)
def test_only_metadata_becomes_encoded_words(name: str, stored: str, sent: str) -> None:
    assert encode_ascii_header(name, stored) == sent
