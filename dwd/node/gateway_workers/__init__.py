"""Processes that serve S3 beside their daemon, so that a node uses more than one core (docs/design/many-cores.md).

`inside` runs in a worker and `outside` in the daemon. The modules beside them are what the two say to each other.
"""
