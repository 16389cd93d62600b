"""The types of Robot keywords' arguments. Robot converts the text in a suite to these types."""
