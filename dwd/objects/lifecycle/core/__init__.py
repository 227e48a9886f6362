"""Decides, without I/O, when a bucket is scanned and which key ranges the scan covers."""
