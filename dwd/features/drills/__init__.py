"""Runs disaster recovery drills, measures their RTO and RPO, and reports on them.

The module `job` implements the job `drill.run`, which runs one of the `scenarios`.
"""
