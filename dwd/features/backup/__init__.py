"""Backs a cluster up to a repository, and restores it.

A backup enters as a job in `capture.run_job`, and a restore in `restore.job`. `capture.archiver` ships changes
continuously, and `maintenance` verifies and prunes repositories.
"""
