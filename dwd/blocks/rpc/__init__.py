"""Transfers fragments between nodes on batched streams, with separate streams for small and large ones."""
