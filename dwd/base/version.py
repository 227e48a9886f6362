"""The version of this build; pyproject.toml takes it from here."""

VERSION = "1.5.0"
