"""The tools around a test run: the command `sage-test`, the vocabulary, the live page and the pytest plugin."""
