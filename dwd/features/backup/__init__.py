"""Backs a cluster up to a repository, and restores it.

The backup job is in `capture.run_job`, and the restore job in `restore.job`. `capture.archiver` copies changes to the
repository continuously, and `maintenance` verifies and prunes repositories.
"""
