"""Changes that a test run makes to the cluster's configuration."""
