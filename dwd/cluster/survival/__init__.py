"""Assesses and maintains the cluster's fault tolerance.

`assessor.Assessor` computes the effect of one more failure, and checks that each bucket meets its survival goal.
`maintenance` manages planned node downtime, and `autopilot` removes nodes that stay down.
"""
