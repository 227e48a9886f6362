"""Processes that serve S3 beside their daemon, so that a node uses more than one core (docs/s3.md#the-s3-gateway).

`worker` runs in a worker process and `daemon` in the daemon. The other modules define how the two communicate.
"""
