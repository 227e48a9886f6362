"""The cases, with one module for each table of docs/limits.md. Each module has a `section`."""
