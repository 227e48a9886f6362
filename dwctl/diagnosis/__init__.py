"""Renders the output of `dwctl doctor` and `dwctl debug perf`, and collects support bundles."""
