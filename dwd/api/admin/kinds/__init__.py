"""Defines how a kind of configuration, such as users or remotes, is declared, and declares the built-in kinds."""
