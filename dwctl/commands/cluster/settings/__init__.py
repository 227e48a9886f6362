"""Commands that show and change cluster-wide settings: `dwctl settings` and `dwctl cluster tier`."""
