"""The form for one tag of a bucket."""

from collections.abc import Sequence

from dwd.api.console.forms.fields import DocumentForm, Field, Fieldset, Row
from dwd.api.s3.core.tagging import BUCKET_TAGS_MAX, read_tags, tags_document, validate_tags
from dwd.base.work import Work


def _decode_tags(document: bytes) -> Work[Sequence[Row]]:
    return list((yield from read_tags(document, BUCKET_TAGS_MAX)).items())


def _encode_tags(tags: Sequence[Row]) -> Work[bytes]:
    yield
    return tags_document(validate_tags(((key, value) for key, value in tags), BUCKET_TAGS_MAX))


FORM: DocumentForm[Row] = DocumentForm(
    title="Tags",
    noun="tag",
    columns=("Key", "Value"),
    fieldsets=(Fieldset(name="tag", title="Tag", fields=(Field(label="Key"), Field(label="Value"))),),
    read=_decode_tags,
    write=_encode_tags,
    summarize=lambda tag: tag,
    fill=lambda tag: {"tag": [tag]},
    build=lambda rows, _original: rows["tag"][0],
)
