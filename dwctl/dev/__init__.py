"""Runs a development cluster as local processes on loopback, with the same daemons as production."""
