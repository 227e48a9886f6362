"""The pages of `dwctl doctor` and `dwctl debug perf`, and the collecting of support bundles."""
