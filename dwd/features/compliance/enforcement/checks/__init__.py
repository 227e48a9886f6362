"""Implements the compliance checks.

A check's probe looks for existing violations. Its self-test attempts something forbidden, and expects a refusal.
"""
