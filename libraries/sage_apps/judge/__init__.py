"""Decides from a history of requests whether each promise held."""
