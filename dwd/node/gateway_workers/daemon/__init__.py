"""The code with which the daemon supervises and serves its gateway workers. It starts in `pool`."""
