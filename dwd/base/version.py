"""The version of this build; pyproject.toml takes it from here."""

VERSION = "2.0.0"
