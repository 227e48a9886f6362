"""Applies lifecycle rules: expiration, storage class transitions and aborted uploads. Work starts in `worker`."""
