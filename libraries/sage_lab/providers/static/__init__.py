"""The static provider, for existing machines."""
