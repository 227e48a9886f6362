"""Lets a node run as a pod of the Helm chart.

A pod joins the cluster through `join_secret`. An upgrade uses `switcher` to patch the StatefulSet.
"""
