"""Commands on a real daemon change only what they are given."""

import pytest

pytestmark = pytest.mark.integration


def test_omitted_options_keep_their_values(make_cluster):
    cluster = make_cluster(1)

    def pick(line, *fields):
        document = cluster.dwctl(*line.split()).good().json
        return tuple(document[field] for field in fields)

    pick("keyring create payroll")
    pick("bucket create books --named-key payroll")
    assert pick("bucket set books --encryption on", "encryption", "named_key") == ("on", "payroll")
    assert pick("bucket set books --named-key=", "encryption", "named_key") == ("on", "")

    pick("bucket quota books --objects 7")
    assert pick("bucket quota books --bytes 1KiB", "bytes", "objects") == (1024, 7)
    assert pick("bucket quota books --objects 0", "bytes", "objects") == (1024, 0)
    assert pick("bucket quota books --none", "bytes", "objects") == (0, 0)

    exemption = pick(
        "security allow add 192.0.2.1 --detector brute_force --for 1h --comment a", "detectors", "until_unix_ms"
    )
    assert pick("security allow add 192.0.2.1 --comment b", "detectors", "until_unix_ms") == exemption

    (token,) = pick("token create tool --role auditor", "id")
    pick(f"compliance key assign {token} jane --purpose treatment")
    assert pick(f"compliance key assign {token} jane", "purpose") == ("treatment",)
    assert pick(f"compliance key assign {token} jane --purpose=", "purpose") == ("",)

    pick("drill schedule corruption daily --zone Europe/Berlin --rto 1h --yes")
    (schedule,) = pick("drill schedule corruption weekly --yes", "schedule")
    assert (schedule["cron"], schedule["zone"], "rto" in schedule["arguments"]) == ("weekly", "Europe/Berlin", True)
