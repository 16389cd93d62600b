"""Installs Python and Ray on nodes. Packages are resolved and downloaded locally, then sent over SSH."""
