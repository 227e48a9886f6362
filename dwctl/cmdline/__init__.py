"""Implements what all commands share: options, help, suggestions and completion."""
