"""What the verbs of upgrades share: finding a node that knows them, and their pages."""
