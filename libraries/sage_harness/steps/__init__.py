"""Helpers shared by the Robot keyword modules, so that those modules never have to import each other."""
