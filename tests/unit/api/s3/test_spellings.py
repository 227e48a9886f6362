"""Requests that say the same are read the same, however a client spells them."""

import re
from collections.abc import Callable, Iterator

import pytest

from dwd.api.s3.core.batch_delete import parse_delete_batch
from dwd.api.s3.core.chunked import ChunkedDecoder
from dwd.api.s3.core.copy_source import read_copy_source
from dwd.api.s3.core.forms import FormReader
from dwd.api.s3.core.lifecycle import read_lifecycle
from dwd.api.s3.core.object_lock import read_hold, read_rule
from dwd.api.s3.core.tagging import read_tags
from dwd.api.s3.core.uploads import read_completion
from dwd.api.s3.core.versions import read_versioning
from dwd.base.work import Work
from tests.support.s3.forms import form
from tests.support.s3.requests import code_of, read

DELETE = "<Delete><Quiet>~true~</Quiet><Object><Key> ä </Key><VersionId>~null~</VersionId></Object></Delete>"
"""A tilde marks where white space means nothing."""
PART = "<CompleteMultipartUpload><Part><PartNumber>~1~</PartNumber><ETag>~e~</ETag></Part></CompleteMultipartUpload>"


def spellings(marked: str) -> Iterator[bytes]:
    plain = marked.replace("~", "")
    for encoding in ("utf-8-sig", "utf-16", "utf-16-be", "utf-32", "ISO-8859-1", "windows-1252"):
        yield f"<?xml version='1.0' encoding='{encoding.removesuffix('-sig')}'?>{plain}".encode(encoding)
    for text in (
        f'<?xml\nversion="1.0" encoding="utf-16"?>{plain}',
        f'\n <?xml version="1.0"?><!-- <!DOCTYPE a> --><?note a?>{plain}<!-- end -->',
        marked.replace("~", "\n\t ").replace("><", ">\r\n  <"),
        re.sub(r">([^<]+)<", r"><![CDATA[\1]]><", plain),
        re.sub(r">([^<])", lambda found: f">&#{ord(found[1])};<!-- a -->", plain),
        re.sub(r"<(/?)", r"<\1s3:", plain).replace(">", ' xmlns:s3="http://s3.amazonaws.com/doc/2006-03-01/">', 1),
        re.sub(r"(<\w+>[^<]+</\w+>)(<\w+>[^<]+</\w+>)", r"\2\1", plain),
        plain.replace(">1<", ">+01<").replace(">true<", ">1<"),
        plain.replace("LegalHold", "ObjectLockLegalHold"),
    ):
        yield text.encode()


@pytest.mark.parametrize(
    ("reader", "marked"),
    [
        (parse_delete_batch, DELETE),
        (read_completion, PART),
        (read_hold, "<LegalHold><Status>~ON~</Status></LegalHold>"),
        (read_versioning, "<VersioningConfiguration><Status>~Enabled~</Status></VersioningConfiguration>"),
        (
            lambda data: read_tags(data, 10),
            "<Tagging><TagSet><Tag><Key>ä</Key><Value>b</Value></Tag></TagSet></Tagging>",
        ),
        (
            read_rule,
            (
                "<ObjectLockConfiguration><ObjectLockEnabled>~Enabled~</ObjectLockEnabled><Rule><DefaultRetention>"
                "<Mode>~COMPLIANCE~</Mode><Days>~1~</Days></DefaultRetention></Rule></ObjectLockConfiguration>"
            ),
        ),
        (
            read_lifecycle,
            (
                "<LifecycleConfiguration><Rule><ID>a</ID><Status>~Enabled~</Status><Prefix>ä</Prefix><Expiration>"
                "<ExpiredObjectDeleteMarker>~true~</ExpiredObjectDeleteMarker></Expiration><Transition><Days>~1~</Days>"
                "<StorageClass>~GLACIER~</StorageClass></Transition></Rule></LifecycleConfiguration>"
            ),
        ),
    ],
)
def test_document_is_the_same_when_spelled_otherwise(reader: Callable[[bytes], Work[object]], marked: str) -> None:
    wanted = read(reader, marked.replace("~", "").encode())
    for data in spellings(marked):
        assert read(reader, data) == wanted, data


def test_key_is_kept_when_it_has_spaces_and_markup() -> None:
    data = DELETE.replace("ä", "<![CDATA[<!DOCTYPE &]]>").encode()
    assert read(parse_delete_batch, data).items[0].key == " <!DOCTYPE & "


def test_document_is_refused_when_comments_hide_a_doctype_or_a_long_text() -> None:
    for text in (
        "<!-- <a> --><!DOCTYPE Delete><!-- b -->" + DELETE,
        DELETE.replace("<Quiet>", "<!DOCTYPE Delete><Quiet>"),
        DELETE.replace("ä", ("a" * 1_000 + "<!---->") * 17),
        "<?xml version='1.0' encoding='iso-8859-99'?>" + DELETE,
        "<?xml version='1.0' encoding='utf-7'?><+ACE-DOCTYPE Delete>" + DELETE.replace("ä", "a"),
        "<?xml version='1.0'><!DOCTYPE Delete [<!ENTITY e '?><a/>'>]>" + DELETE,
        ("<!DOCTYPE Delete>" + DELETE.replace("ä", "a")).encode("utf-16-le").decode(),
    ):
        assert code_of(read, parse_delete_batch, text.encode()) == "s3.malformed_xml"


def test_empty_checksum_elements_of_a_part_are_ignored() -> None:
    data = PART.replace("~", "").replace("<Part>", "<Part><ChecksumCRC32>AAAAAA==</ChecksumCRC32><ChecksumSHA1/>")
    assert read(read_completion, data.encode())[0].checksum.value == "AAAAAA=="


@pytest.mark.parametrize("source", ["bkt/a+b%2B?versionId=null", "%2Fbkt%2Fa%20b%2b?versionId=%6Eull&x=1"])
def test_copy_source_is_decoded_as_a_form_value(source: str) -> None:
    found = read_copy_source({"x-amz-copy-source": source}, secure=False)
    assert (found.bucket, found.key, found.version) == ("bkt", "a b+", "null")


@pytest.mark.parametrize("end", [b"\n", b"\n\r\n"])
def test_trailers_are_read_when_they_end_in_a_line_feed(end: bytes) -> None:
    data = b"0;chunk-signature=s\r\na:1" + end + b"x-amz-trailer-signature:t\r\n\r\n"
    for cut in range(len(data)):
        decoder = ChunkedDecoder(signed=True, trailers=True)
        decoder.feed(data[:cut])
        decoder.feed(data[cut:])
        decoder.finish()
        assert decoder.trailers == {"a": "1", "x-amz-trailer-signature": "t"}


@pytest.mark.parametrize("preamble", [b"", b"\r\n", b"This is a form.\r\n\r\n"])
def test_filename_is_expanded_in_every_field(preamble: bytes) -> None:
    reader = FormReader(b"XyZ")
    reader.feed(preamble + form({"x-amz-meta-a": "${filename}", "tagging": "${filename}"}, b"x", filename="c/a&b"))
    assert reader.form is not None
    assert reader.form.fields == {"x-amz-meta-a": "a&b", "tagging": "a&amp;b"}


def test_form_is_refused_when_the_filename_makes_it_too_large() -> None:
    data = form({"a": "${filename}" * 100}, b"x", filename="a" * 1_000)
    assert code_of(FormReader(b"XyZ").feed, data) == "s3.form_too_large"
