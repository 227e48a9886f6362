"""Lets a node run as a Kubernetes pod that dwd's Helm chart creates.

The module `join_secret` lets a pod join the cluster. The module `switcher` upgrades pods by patching their StatefulSet.
"""
