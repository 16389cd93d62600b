"""An import hook that keeps moved modules importable under their old names, with a deprecation warning."""

from __future__ import annotations

import importlib.util
import sys
import warnings
from collections.abc import Sequence
from importlib import import_module
from importlib.abc import Loader, MetaPathFinder
from importlib.machinery import ModuleSpec
from types import CodeType, ModuleType

MOVED_MODULES = {
    "SageLibrary.keywords.moments": "SageLibrary.steps.moments",
    "SageLibrary.live.listener": "SageLibrary.listeners.live",
    "SageLibrary.live": "sage_test.live",
    "SageLibrary.reference": "sage_test.reference",
    "SageLibrary.running": "sage_test.running",
    "SageLibrary.recording": "sage_results.recording",
    "SageLibrary.report": "sage_results.report",
}
"""Maps old module names to new ones. An entry also applies to submodules, and the first matching entry is used."""
MOVED_FUNCTIONS_BY_MODULE = {
    "SageLibrary.recording.verdict": (
        "SageLibrary.blame",
        {"judged": "classify_error", "raised_by_the_lab": "is_raised_by_lab"},
    )
}
"""Functions that moved out of a renamed module, as ``{old module: (new module, {old name: new name})}``."""


class _MovedModuleFinder(MetaPathFinder):
    def find_spec(self, name: str, _: Sequence[str] | None, __: ModuleType | None = None) -> ModuleSpec | None:
        old_name = next((old_name for old_name in MOVED_MODULES if f"{name}.".startswith(f"{old_name}.")), None)
        new_spec = importlib.util.find_spec(name.replace(old_name, MOVED_MODULES[old_name], 1)) if old_name else None
        if new_spec is None:
            return None
        is_package = new_spec.submodule_search_locations is not None
        return ModuleSpec(name, _AliasLoader(new_spec), origin=new_spec.origin, is_package=is_package)


class _AliasLoader(Loader):
    """A loader that registers a moved module under its old name. Both names then share the same classes and state."""

    def __init__(self, new_spec: ModuleSpec) -> None:
        self._new_spec = new_spec

    def exec_module(self, module: ModuleType) -> None:
        old_name = module.__name__
        warnings.warn(f"{old_name} is deprecated: use {self._new_spec.name}", DeprecationWarning, stacklevel=2)
        sys.modules[old_name] = moved_module = import_module(self._new_spec.name)
        functions_module_name, renamed_functions = MOVED_FUNCTIONS_BY_MODULE.get(old_name, ("", {}))
        for old_function_name, new_function_name in renamed_functions.items():
            setattr(moved_module, old_function_name, getattr(import_module(functions_module_name), new_function_name))

    def get_code(self, _: str) -> CodeType | None:
        """Return the module's code, so that ``python -m`` works with the former name."""
        code: CodeType | None = self._new_spec.loader.get_code(self._new_spec.name)  # type: ignore[union-attr]
        return code


# This finder must come first. The standard finder would load a second copy of a submodule from the package's path.
sys.meta_path.insert(0, _MovedModuleFinder())
