"""Evaluates alert rules, tracks the state of alerts, and sends notifications.

API calls enter in `engine.service`. `engine.evaluation` evaluates the rules, and `engine.dispatcher` notifies.
"""
