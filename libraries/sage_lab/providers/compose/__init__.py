"""The Docker Compose provider."""
