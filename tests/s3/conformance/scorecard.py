"""What a public test suite says of this S3 server, feature by feature.

A test counts for the first feature whose pattern its name matches. Tests that the suite itself marks as failing on the
server it was written for, and those for that server's own extensions to S3, are set apart with the reason.
"""

import json
import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import asdict, dataclass, field

PASSED = "passed"
FAILED = "failed"
NOT_OFFERED = "not offered"
IAM, IAM_FILE = "IAM", "test_iam.py"
"""The tests of this file are one feature, and none of them is set apart."""

FEATURES: Mapping[str, str] = {
    "STS": r"assume_role|session_(policy|token)|caller_identity",
    "access logging": r"bucket_logging",
    "lifecycle": r"lifecycle|delete_marker_expiration",
    "storage classes": r"storage_class|cloud|restore|read_through",
    "POST forms": r"post_object",
    "object lock": r"object_lock",
    "encryption": r"encrypt|sse_|_enc(_|\[)",
    "CORS": r"cors",
    "public access block": r"public_block|block_public|ignore_public",
    "policy": r"policy|notprincipal|expected_bucket_owner",
    "ownership": r"ownership|bucket_owner_|object_writer",
    "listing objects": r"bucket_list(v2)?_(?!.*anonymous)|key_count|bucketv?2?_notexist",
    "ACL": r"acl|^access_bucket|anon|object_put_authenticated|grant|unreadable$",
    "tagging": r"tag(s|ging)",
    "attributes": r"object_attributes",
    "checksums": r"checksum|cksum",
    "conditional writes": r"put_.*(if_?match|if_?non)|delete_objects?_.*if_match|conditional_write",
    "versioning": r"version|delete_marker",
    "copy": r"copy",
    "multipart": r"multipart|resend|get_part",
    "signatures": r"raw_|presigned|bad_auth|invalid_auth|aws_chunked",
    "buckets": r"bucket",
    "objects": r".",
}
"""Feature to the pattern of test names, without their `test_`; the first that matches counts."""

_SKIPPED = "Skipped: "
_EXTENSION = "extensions that only the suite's own server has"
APART: Sequence[tuple[str, frozenset[str], str]] = (
    (r".", frozenset({"fails_on_rgw"}), "fails on the suite's own server too"),
    (r".", frozenset({"cloud_transition"}), _EXTENSION),
    (r".", frozenset({"cloud_restore"}), _EXTENSION),
    (r"^bucket_logging_(mpu_copy|copy_objects|multi_delete)", frozenset(), "AWS has other names for these in logs"),
    (r"^bucket_logging_(mtime|permission_change|single_prefix)|logging_tenant", frozenset(), _EXTENSION),
    (r"account_usage|bucket_usage|head_extended|_unordered", frozenset(), _EXTENSION),
    (r"^bucket_policy_(different_tenant|tenanted_bucket)$", frozenset(), "buckets of tenants: " + _EXTENSION),
    (r".", frozenset({"iam_account"}), "dwd has one account, without a root user"),
    (r"^get_caller_identity", frozenset(), "dwd has one account, without a root user"),
    (r".", frozenset({"abac_test"}), "session tags are not offered"),
    (r"^session_policy_(bucket_policy_(deny|session_arn)|copy_object)$", frozenset(), "policies cannot name sessions"),
    (r"^assume_role_.*_head_nonexistent$", frozenset(), "AWS refuses a principal in the policy of a role"),
    (r"^get_session_token$", frozenset(), "the condition key sts:authentication: " + _EXTENSION),
    (r"torrent", frozenset(), "AWS has ended BitTorrent"),
    (r"^sse_kms_multipart_invalid_chunks", frozenset(), "AWS refuses a part that asks for another encryption"),
    (r"^bucket_policy_multipart$", frozenset(), "AWS refuses a policy whose actions do not apply to its resources"),
    (r"^post_object_tags_anonymous_request$", frozenset(), "AWS lets nobody set tags by access control lists"),
    (r"^post_object_upload_checksum$", frozenset(), "AWS refuses forms with fields that their policy does not name"),
    (
        r"^copy_part_enc\[(sse-\w+|unencrypted)-sse-c-",
        frozenset(),
        "AWS wants customers' keys on completion only of uploads with checksums",
    ),
    (r"^encryption_sse_c_(other_key|multipart_bad_download)$", frozenset(), "AWS answers a wrong SSE-C key with 403"),
    (r"^(non_)?multipart_(sse_c_|single_)?get_part$", frozenset(), "AWS answers a part beyond the last with 416"),
    (r"^multipart_resend_first_finishes_last$", frozenset(), "AWS refuses a part that is named twice"),
    (r"^delete_marker_(expiration|nonversioned)$", frozenset(), "AWS sends x-amz-delete-marker only where it is true"),
    (r"^delete_object_(current_)?if_match$", frozenset(), "AWS does not find what is to match where nothing is"),
    (r"^bucket_logging_owner$", frozenset(), "AWS refuses a policy without resources"),
    (r"^put_bucket_logging$", frozenset(), "AWS tells no format of log names where none was set"),
    (r"^put_bucket_logging_errors$", frozenset(), "AWS lets a bucket keep its own log"),
    (r"^put_bucket_logging_policy_wildcard$", frozenset(), "AWS puts logs only into buckets of the same owner"),
    (r"^bucket_get_location$", frozenset(), "AWS names no location for buckets in us-east-1"),
)
"""(pattern of names, markers that a test has, why it is not asked of this server)."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Result:
    """How one test of the suite ended."""

    name: str
    markers: frozenset[str]
    passed: bool
    error: str = ""
    seconds: float = 0.0

    @property
    def plain(self) -> str:
        return self.name.removeprefix("test_")

    @property
    def feature(self) -> str:
        if IAM_FILE in self.markers:
            return IAM
        return next(name for name, pattern in FEATURES.items() if re.search(pattern, self.plain))

    @property
    def reason(self) -> str:
        """Why this test is set apart; empty where it counts."""
        if self.error.startswith(_SKIPPED):
            return f"skipped by the suite: {self.error.removeprefix(_SKIPPED)}"
        if self.feature == IAM:
            return ""
        return next((why for pattern, has, why in APART if has <= self.markers and re.search(pattern, self.plain)), "")

    @property
    def verdict(self) -> str:
        """A test that is set apart and passes all the same is not counted either."""
        if self.reason:
            return NOT_OFFERED
        return PASSED if self.passed else FAILED


@dataclass(slots=True, kw_only=True)
class Row:
    """One feature: how many tests of each verdict."""

    feature: str
    passed: int = 0
    failed: int = 0
    not_offered: int = 0


@dataclass(slots=True, kw_only=True)
class Scorecard:
    """All features that tests were run of, in the order of `FEATURES`."""

    rows: list[Row]
    failures: dict[str, str] = field(default_factory=dict)
    """Tests that count and failed, with the last line of their error."""
    apart: dict[str, int] = field(default_factory=dict)
    """Reasons for which tests were set apart, with their number."""
    reference: Row = field(default_factory=lambda: Row(feature="all"))
    """Every test that ran and that the suite's own server passes, whatever AWS does."""

    @property
    def total(self) -> Row:
        return Row(
            feature="all",
            passed=sum(row.passed for row in self.rows),
            failed=sum(row.failed for row in self.rows),
            not_offered=sum(row.not_offered for row in self.rows),
        )

    def list_unexpected(self, known: str) -> list[str]:
        """Returns the failed tests that `known` does not name. It has one name on each line."""
        return sorted(self.failures.keys() - set(known.splitlines()))

    def json(self) -> str:
        return json.dumps({**asdict(self), "total": asdict(self.total)}, indent=2)

    def table(self) -> str:
        """For people."""
        lines = ["| feature | passed | failed | not offered |", "| --- | --: | --: | --: |"]
        lines += [f"| {r.feature} | {r.passed} | {r.failed} | {r.not_offered} |" for r in (*self.rows, self.total)]
        counted = self.total.passed + self.total.failed
        share = 100 * self.total.passed / counted if counted else 0.0
        lines += ["", f"{self.total.passed} of {counted} passed: {share:.1f} %. Not offered:", ""]
        lines += [f"* {count}: {why}" for why, count in sorted(self.apart.items(), key=lambda one: -one[1])]
        passed, ran = self.reference.passed, self.reference.passed + self.reference.failed
        lines += ["", f"With nothing set apart but what the suite skips or its own server fails: {passed} of {ran}."]
        return "\n".join(lines)


def scorecard(results: Iterable[Result]) -> Scorecard:
    rows = {feature: Row(feature=feature) for feature in (IAM, *FEATURES)}
    made = Scorecard(rows=[])
    for result in sorted(results, key=lambda one: one.name):
        row = rows[result.feature]
        if "fails_on_rgw" not in result.markers and not result.error.startswith(_SKIPPED):
            made.reference.passed += result.passed
            made.reference.failed += not result.passed
        match result.verdict:
            case "passed":
                row.passed += 1
            case "failed":
                row.failed += 1
                made.failures[result.name] = result.error
            case _:
                row.not_offered += 1
                made.apart[result.reason] = made.apart.get(result.reason, 0) + 1
    made.rows = [row for row in rows.values() if row.passed + row.failed + row.not_offered]
    return made
