"""Keys where AWS tools keep them."""

import pytest

from dwd.base.aws_profile import keys_in_environment, keys_in_profile
from dwd.base.errors import InvalidArgument, NotFound

CREDENTIALS = "[default]\naws_access_key_id = A\naws_secret_access_key = s%x\n[role]\naws_access_key_id = B\n"
CONFIG = "[profile minio]\naws_access_key_id=C\naws_secret_access_key=t\nregion = eu-west-1\nendpoint_url = http://m\n"


def test_keys_come_from_either_file() -> None:
    found = keys_in_profile(CREDENTIALS, CONFIG, "default")
    assert (found.access_key, found.secret_key, found.region) == ("A", "s%x", "")
    found = keys_in_profile(CREDENTIALS, CONFIG, "minio")
    assert (found.access_key, found.secret_key, found.region, found.endpoint) == ("C", "t", "eu-west-1", "http://m")


def test_profile_without_keys_says_who_makes_them() -> None:
    with pytest.raises(InvalidArgument, match="gets them through role_arn"):
        keys_in_profile(CREDENTIALS, "[profile role]\nrole_arn = x\n", "role")
    with pytest.raises(NotFound):
        keys_in_profile(CREDENTIALS, CONFIG, "other")


def test_file_that_is_none_is_not_quoted() -> None:
    with pytest.raises(InvalidArgument) as caught:
        keys_in_profile("aws_secret_access_key = s3cret", "", "default")
    assert "s3cret" not in str(caught.value)


def test_environment_has_keys_or_none() -> None:
    assert keys_in_environment({"AWS_ACCESS_KEY_ID": "A"}) is None
    found = keys_in_environment(
        {"AWS_ACCESS_KEY_ID": "A", "AWS_SECRET_ACCESS_KEY": "s", "AWS_SESSION_TOKEN": "t", "AWS_DEFAULT_REGION": "r"}
    )
    assert found is not None
    assert (found.access_key, found.session_token, found.region) == ("A", "t", "r")
    assert "'s'" not in repr(found)


def test_neither_a_comment_nor_quotation_marks_become_part_of_a_key() -> None:
    text = "[a]\naws_access_key_id = AK  # new\naws_secret_access_key = #S;K\n"
    found = keys_in_profile(text, "", "a")
    assert (found.access_key, found.secret_key) == ("AK", "#S;K")
    with pytest.raises(InvalidArgument, match="quotation marks"):
        keys_in_profile(text.replace("AK", '"AK"'), "", "a")


@pytest.mark.parametrize(("written", "secret"), [("my # password", "my # password"), ("k" * 40 + " # new", "k" * 40)])
def test_comment_is_cut_from_a_secret_only_when_aws_made_it(written: str, secret: str) -> None:
    text = f"[a]\naws_access_key_id = AK\naws_secret_access_key = {written}\n"
    assert keys_in_profile(text, "", "a").secret_key == secret
