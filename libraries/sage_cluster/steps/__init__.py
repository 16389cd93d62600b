"""The individual steps of cluster operations. Steps do not take locks or call the manager classes."""
