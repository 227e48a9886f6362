"""The checks of `dwctl doctor`, one module for each area."""
