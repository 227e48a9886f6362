"""Implements the options of `dwctl bucket set` that change a bucket's S3 configuration documents.

These documents configure versioning, object lock, lifecycle, CORS and the bucket policy.
"""

import json
import re
from collections.abc import Mapping

from pydantic import ValidationError

from dwctl.commands.objects.policy import choose_seen
from dwctl.session import Client
from dwd.base.choices import match_spelling, parse_boolean
from dwd.base.cluster_file.problems import explain_errors
from dwd.base.cluster_file.reader import read_source
from dwd.base.cluster_file.s3_documents import Cors, Lifecycle, format_object_lock, format_versioning, parse_object_lock
from dwd.base.cluster_file.spellings import normalize_spelling
from dwd.base.cluster_file.transfer import ENTRY_VALUES_MAX
from dwd.base.cluster_file.yaml_text import build_config_error, parse_documents
from dwd.base.errors import Conflict, InvalidArgument
from dwd.base.units import MIB

_XML_PROBLEM = re.compile(r"^The XML .*? \(why (.*)\)$")
"""Matches a node's verdict on malformed XML. Only its reason is shown, because the user may have written YAML."""
FILE_BYTES_MAX = 7 * MIB
"""Enough for 1,000 lifecycle rules as indented JSON in UTF-16."""
_STATES = ("enabled", "suspended")


def build_documents(versioning: str, lock: str, files: Mapping[str, str]) -> dict[str, str]:
    """Converts the options to S3 configuration documents, and returns the documents by kind.

    `files` maps a kind, such as "cors", to a file name or "none". "none" gives an empty document, which removes that
    configuration. `set_documents` stores them in the order returned.

    Raises InvalidArgument.
    """
    documents, versioning = {}, match_spelling(versioning, _STATES)
    if versioning and versioning not in _STATES:
        raise InvalidArgument("dwctl.usage", "invalid --versioning", hint=f"use {' or '.join(_STATES)}")
    if lock and versioning == "suspended":
        raise InvalidArgument("dwctl.usage", "object lock requires versioning", hint="omit --versioning")
    if versioning or lock:
        documents["versioning"] = format_versioning(versioning or "enabled")
    if lock:
        documents["object-lock"] = _build_object_lock_document(lock)
    return documents | {kind: _read_document(kind, source) for kind, source in files.items() if source}


def check_documents(
    client: Client, bucket: str, documents: Mapping[str, str], *, lock: str, allow_public: bool
) -> dict[str, str]:
    """Asks the node to validate each document without storing it, and returns those that are to be stored.

    `lock` is the value of --object-lock. Raises InvalidArgument, NotFound or Conflict.
    """
    messages, service = client.configuration_pb, client.configuration
    stored = client.ask(service.GetBucketConfiguration, messages.GetBucketConfigurationRequest(bucket=bucket))
    documents = dict(documents)
    if stored.object_lock and parse_boolean(lock):  # a document without a rule would remove the default retention
        del documents["object-lock"]
    if stored.object_lock and documents.get("versioning") == format_versioning("suspended"):
        raise Conflict("objects.locked_bucket", "object lock requires versioning", hint="omit --versioning")
    for kind in filter(documents.get, documents):
        request = messages.BucketDocumentRequest(bucket=bucket, kind=kind, document=documents[kind])
        verdict = client.ask(service.CheckDocument, request)
        if verdict.problem:
            problem = _XML_PROBLEM.sub(r"\1", verdict.problem)
            raise InvalidArgument("bucket.document", f"invalid {kind}: {problem}", hint="correct it, and retry")
        if verdict.public and not allow_public:
            raise InvalidArgument("bucket.document", "the policy makes the bucket public", hint="pass --allow-public")
    return documents


def set_policy(client: Client, bucket: str, document: str, *, seen: str, allow_public: bool) -> None:
    """Replaces the policy whose SHA-256 is `seen`, or else the one that is stored now.

    Call it before other changes, because it is the likeliest to be rejected. It requires the highest operator role, and
    a policy may name users who do not exist.
    """
    messages, service = client.configuration_pb, client.configuration
    stored = client.ask(service.GetBucketConfiguration, messages.GetBucketConfigurationRequest(bucket=bucket))
    request = messages.SetBucketPolicyRequest(
        bucket=bucket,
        document=document,
        seen_sha256=choose_seen(seen, stored.policy_sha256),
        allow_public=allow_public,
        seen_block_sha256=stored.block_sha256,
    )
    client.change(service.SetBucketPolicy, request)


def set_documents(client: Client, bucket: str, documents: Mapping[str, str]) -> None:
    """Stores the configuration documents on the bucket, except the policy."""
    messages, service = client.configuration_pb, client.configuration
    for kind, document in documents.items():
        if kind != "policy":
            request = messages.BucketDocumentRequest(bucket=bucket, kind=kind, document=document)
            client.change(service.SetBucketConfiguration, request)


def _build_object_lock_document(text: str) -> str:
    try:
        return format_object_lock(**parse_object_lock("on" if text == "no-retention" else text))
    except ValueError as error:
        raise InvalidArgument("dwctl.usage", "invalid --object-lock", hint=str(error)) from None


def _read_document(kind: str, source: str) -> str:
    if source == "none":
        return ""
    name, text = read_source(source, FILE_BYTES_MAX)
    if text.lstrip().startswith("{" if kind == "policy" else "<"):
        return text
    documents = list(parse_documents(text, name, ENTRY_VALUES_MAX))
    if len(documents) != 1:
        raise build_config_error(name, "expected one document", f"to remove the configuration, pass --{kind} none")
    value, lines = documents[0]
    if kind == "policy":
        return json.dumps(value)
    model = Lifecycle if kind == "lifecycle" else Cors
    try:
        rules = model.model_validate(normalize_spelling(model, value))
    except ValidationError as error:
        problem = max(explain_errors(error, model.model_json_schema()), key=lambda problem: problem.path in lines)
        line = lines.get(problem.path) or lines.get(problem.path[:-1], 1)
        raise build_config_error(
            f"{name}:{line}", f"{'.'.join(problem.path)}: {problem.message}".removeprefix(": "), problem.hint
        ) from None
    if isinstance(rules, Lifecycle) and rules.TransitionDefaultMinimumObjectSize:
        message = "this command cannot set TransitionDefaultMinimumObjectSize"
        raise build_config_error(name, message, "remove the key, or use `dwctl apply`")
    return rules.to_xml()
