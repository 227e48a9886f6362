"""Parses advisories, matches components against them and renders reports, without I/O."""
