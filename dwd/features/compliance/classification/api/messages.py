"""Turns the values of classification into messages, and back."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import asdict

from dwd.base.errors import InvalidArgument
from dwd.base.formats.classification import Classification
from dwd.base.json_form import from_json
from dwd.features.compliance.classification.classifier import Change
from dwd.features.compliance.classification.core.changes import Selector
from dwd.features.compliance.classification.disposal.certificates import Certificate, Statement
from dwd.features.compliance.classification.proposals import Proposal
from dwd.pb.admin.v1 import classes_pb2 as pb


def selector_of(label: pb.ClassLabel) -> Selector:
    """Raises InvalidArgument."""
    name, equals, value = label.tag.partition("=")
    if label.tag and not equals:
        raise InvalidArgument("classification.tag", "the tag has no value", hint="write it like --tag kind=chart")
    return Selector(prefix=label.prefix, tag=(name, value) if equals else None)


def bucket_classes(bucket: str, found: Classification) -> pb.BucketClasses:
    return pb.BucketClasses(
        bucket=bucket,
        labels=[
            pb.ClassLabel(data_class=one.data_class, prefix=one.prefix, tag="=".join(one.tag or ()))
            for one in found.labels
        ],
        retentions=[pb.ClassRetention(**asdict(one)) for one in found.retentions],
        holds=[pb.LegalHold(**asdict(one)) for one in found.holds],
    )


def class_changes(changes: Sequence[Change]) -> pb.ClassChanges:
    return pb.ClassChanges(
        buckets=[bucket_classes(one.bucket, one.after) for one in changes],
        gain_lock=[one.bucket for one in changes if one.gains_lock],
    )


def class_proposal(one: Proposal) -> pb.ClassProposal:
    return pb.ClassProposal(name=one.name, **asdict(one))


def disposal_certificate(certificate: Certificate, *, whole: bool) -> pb.DisposalCertificate:
    statement = from_json(Statement, certificate.file)
    return pb.DisposalCertificate(
        job=certificate.job,
        issued_unix_ms=certificate.issued_unix_ms,
        bucket=statement.bucket,
        prefix=statement.prefix,
        data_class=statement.data_class,
        versions=statement.versions,
        bytes=statement.size,
        complete=statement.complete,
        requested_by=statement.requested_by,
        reason=statement.reason,
        proven=statement.proven if whole else (),
        remains=statement.remains if whole else (),
        file=certificate.text if whole else "",
    )
