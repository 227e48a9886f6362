"""Checks, dry-runs and executes runbooks, which are operating procedures written in YAML.

`run_job` implements the job `runbook.run`, which executes a runbook. `dry_run` simulates one.
"""
