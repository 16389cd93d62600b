"""Robot Framework keywords for the lab and the managers."""

import lazy_loader

from . import former_paths  # noqa: F401 - it installs its finder

# The names of __init__.pyi; each is loaded on first use, which keeps commands fast to start.
__getattr__, __dir__, __all__ = lazy_loader.attach_stub(__name__, __file__)
