"""A user's unchanged Ray application: its files, its runs as a job or a service, and their results."""
