"""The patterns with which MinIO is asked for the objects that it hides."""

from pathlib import PurePosixPath

from dwd.objects.transfer.hidden_keys import plan_patterns


def test_few_patterns_match_every_key_and_no_folder_of_another() -> None:
    keys = sorted(["a", "b/c", "ba", *(f"logs/{day:02}/{hour}.gz" for day in range(40) for hour in range(24))])
    patterns = list(plan_patterns(keys, ("", keys[-1])))
    folders = {str(folder) for key in keys for folder in PurePosixPath(key).parents}

    def is_matched(path: str) -> bool:
        return any(PurePosixPath(f"/{path}").match(f"/{pattern}") for pattern in patterns)

    assert all(map(is_matched, keys))
    assert not any(map(is_matched, folders))
    assert len(patterns) < 40
