"""The lab: real nodes to test a cluster on, and faults to inject."""

import lazy_loader

# The names of __init__.pyi; each is loaded on first use, which keeps commands fast to start.
_load, __dir__, __all__ = lazy_loader.attach_stub(__name__, __file__)
_FORMER_NAMES = {"Ability": "sage_lab:Capability", "NotPossibleError": "sage_lab:UnsupportedError"}


def __getattr__(name: str) -> object:
    if name not in _FORMER_NAMES:
        return _load(name)
    from sage_cli.deprecation import moved  # noqa: PLC0415 - only deprecated names need it

    return moved(f"{__name__}.{name}", _FORMER_NAMES[name])
