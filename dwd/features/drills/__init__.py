"""Runs disaster recovery drills, measures their RTO and RPO, and reports on them.

A drill enters as the job `drill.run` in `job`, which runs one of the `scenarios`.
"""
