"""Defines the file formats of a repository, without I/O."""
