"""Reads cluster files: the declarative configuration that `dwctl apply` takes. dwctl and the nodes share this code."""
