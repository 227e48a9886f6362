"""Reads advisories, judges components by them and lays out reports, without I/O."""
