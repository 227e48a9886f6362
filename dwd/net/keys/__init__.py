"""Secret keys and encryption at rest. Start at `keyring.Keyring`."""
