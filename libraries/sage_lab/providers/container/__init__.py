"""The container provider: local runc containers in their own sealed network."""
