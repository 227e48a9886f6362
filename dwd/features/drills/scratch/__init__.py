"""Runs a temporary cluster of real daemons on loopback for one drill."""
