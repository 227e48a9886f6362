"""Keeps the cluster logged in to Vault, and checks that its named keys can be fetched."""
