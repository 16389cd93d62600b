"""The listeners behind `sage-test check` and `robot --dryrun`, which find mistakes in suites."""
