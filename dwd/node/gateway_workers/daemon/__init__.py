"""The code with which the daemon supervises and serves its gateway workers. The entry point is `pool`."""
