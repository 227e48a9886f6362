"""The scorecard of the public S3 suite: what counts, for which feature, and what is set apart."""

import json

from tests.s3.conformance.scorecard import Result, scorecard


def result(name: str, *markers: str, passed: bool = True, error: str = "") -> Result:
    return Result(name=name, markers=frozenset(markers), passed=passed, error=error)


def test_tests_count_for_the_first_feature_that_names_them() -> None:
    found = {
        name: result(f"test_{name}").feature
        for name in (
            "bucket_listv2_prefix_basic",
            "multipart_upload",
            "post_object_set_key_from_filename",
            "object_lock_put_obj_retention",
            "lifecycle_expiration_tags1",
            "object_read_not_exist",
            "put_object_ifmatch_good",
        )
    }
    assert found == {
        "bucket_listv2_prefix_basic": "listing objects",
        "multipart_upload": "multipart",
        "post_object_set_key_from_filename": "POST forms",
        "object_lock_put_obj_retention": "object lock",
        "lifecycle_expiration_tags1": "lifecycle",
        "object_read_not_exist": "objects",
        "put_object_ifmatch_good": "conditional writes",
    }


def test_scorecard_sets_apart_what_the_suites_own_server_fails() -> None:
    found = scorecard(
        [
            result("test_multipart_upload"),
            result("test_multipart_copy", passed=False, error="NoSuchUpload"),
            result("test_multipart_copy_improper_range", "fails_on_rgw", passed=False),
            result("test_cors_presigned_get_object_v2", "fails_on_rgw"),
        ]
    )
    assert (found.total.passed, found.total.failed, found.total.not_offered) == (1, 1, 2)
    assert found.failures == {"test_multipart_copy": "NoSuchUpload"}
    assert sum(found.apart.values()) == 2
    assert "1 of 2 passed: 50.0 %" in found.table()
    assert json.loads(found.json())["total"]["passed"] == 1


def test_what_only_we_set_apart_counts_in_the_last_line() -> None:
    results = [result("test_put"), result("test_torrent", passed=False), result("test_get", "fails_on_rgw")]
    assert scorecard(results).table().endswith("1 of 2.")


def test_only_failures_that_are_not_listed_are_unexpected() -> None:
    found = scorecard([result("test_copy", passed=False), result("test_copy_twice", passed=False), result("test_cors")])
    assert found.list_unexpected("# copies\ntest_copy_twice\ntest_cors\n") == ["test_copy"]
