"""The work inside an operation. A step takes no lock and calls no manager."""
