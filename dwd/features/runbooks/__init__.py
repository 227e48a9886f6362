"""Checks, dry-runs and executes runbooks, which are operating procedures written in YAML.

A run enters as the job `runbook.run` in `run_job`, and a dry run in `dry_run`.
"""
