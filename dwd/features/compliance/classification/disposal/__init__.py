"""Implements disposal: a job that permanently deletes data and issues a signed certificate of the deletion."""
