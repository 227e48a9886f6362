"""The Runbooks service, and the calls that a runbook makes to the admin API."""
