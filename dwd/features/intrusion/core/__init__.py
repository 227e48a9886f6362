"""Counters, detectors and lockouts, without I/O. Times are Unix milliseconds that the caller passes in."""
