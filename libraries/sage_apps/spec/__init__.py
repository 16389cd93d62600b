"""The definition of a user's job or service: its files, requirements and expected result."""
