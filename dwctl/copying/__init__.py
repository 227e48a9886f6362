"""Copies between a directory of this machine and a bucket, for `dwctl object cp`."""
