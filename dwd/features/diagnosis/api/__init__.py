"""The Diagnosis service: `dwctl doctor`, `top` and `debug`."""
