"""Keeps the cluster logged in to Vault, and watches that its named keys can be fetched."""
