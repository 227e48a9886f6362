"""Emptying a bucket, or a prefix of it, as a job."""
