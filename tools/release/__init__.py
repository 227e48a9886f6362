"""Builds what a release consists of: `make dist` and `make deb`."""
