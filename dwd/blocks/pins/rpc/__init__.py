"""Lets a node ask other nodes which blocks their running reads need (pins)."""
