"""Applies the upgrade feature to this node's settings and directories: slots, trials and offline migrations."""
