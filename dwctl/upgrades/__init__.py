"""Helpers of `dwctl upgrade`: they find a node that supports upgrades, wait for rollbacks and render pages."""
