"""Steps shared by keyword groups, which never import each other."""
