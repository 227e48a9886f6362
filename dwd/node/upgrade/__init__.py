"""Applies upgrades to this node: installed releases (slots), trial runs on its data, and offline migrations."""
