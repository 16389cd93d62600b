"""What several groups of keywords do, as functions of the context; groups never use each other."""
