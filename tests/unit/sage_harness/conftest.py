from tests.support.file_context import context, silent_port  # noqa: F401 - fixtures
