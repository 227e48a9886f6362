"""Parses the arguments of a disposal job, which select the data to delete."""

from collections.abc import Mapping

from dwd.base.errors import InvalidArgument
from dwd.base.formats.classification import (
    Classes,
    Classification,
    DataClass,
    is_downgrade,
    parse_class,
    strictest_classes,
)
from dwd.base.frozen import frozen
from dwd.features.compliance.classification.core.changes import Selector, check_reason
from dwd.meta.core.shard.rows import ObjectRow, UploadRow
from dwd.objects.bulk_delete.core.spec import PACE_DEFAULT, DeleteSpec
from dwd.objects.core.headers import decode_headers
from dwd.objects.core.names import BUCKET_NAME

KIND = "class.dispose"
_ARGUMENTS = frozenset({"bucket", "prefix", "class", "reason"})


@frozen
class Disposal:
    place: DeleteSpec
    data_class: DataClass | None
    reason: str

    @property
    def description(self) -> str:
        return f"{f'{self.data_class} data' if self.data_class else 'all data'} in {self.place.description}"

    def covers(self, classification: Classification, row: ObjectRow | UploadRow) -> bool:
        """Returns whether the disposal applies to the object.

        Only the object's strictest class counts, so that disposing of internal data never deletes PHI.
        """
        if self.data_class is None:
            return True
        return self.data_class in strictest_classes(_classes(classification, row))

    def includes_older(self, classification: Classification, older: ObjectRow) -> bool:
        """Returns whether an older version is deleted together with a selected later version of its key.

        The older version stays if it has another class that is at least as strict as the disposed class.
        """
        return self.data_class is None or not is_downgrade(
            _classes(classification, older), frozenset({self.data_class})
        )

    def depends_on_tags(self, classification: Classification) -> bool:
        """Returns whether the selection can differ between the versions of one key."""
        return self.data_class is not None and any(label.tag for label in classification.labels)


def parse_disposal(arguments: Mapping[str, str]) -> Disposal:
    """Parses the arguments of a disposal job. Raises InvalidArgument."""
    if unknown := set(arguments) - _ARGUMENTS:
        message = f"unknown arguments for {KIND}: {', '.join(sorted(unknown))[:80]}"
        raise InvalidArgument(
            "disposal.arguments", message, hint=f"valid arguments are {', '.join(sorted(_ARGUMENTS))}"
        )
    bucket, prefix = arguments.get("bucket", ""), Selector(prefix=arguments.get("prefix", "")).prefix
    BUCKET_NAME.check(bucket)
    return Disposal(
        place=DeleteSpec(bucket=bucket, prefix=prefix, all_versions=True, pace=PACE_DEFAULT),
        data_class=parse_class(arguments["class"]) if arguments.get("class") else None,
        reason=check_reason(arguments.get("reason", "")),
    )


def _classes(classification: Classification, row: ObjectRow | UploadRow) -> Classes:
    return classification.classify_object(row.key, decode_headers(row.headers).tags if row.headers else {})
