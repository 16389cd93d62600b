"""Analyse a user's Python script statically, without running it."""

from __future__ import annotations

import ast
import warnings
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

from sage_apps.spec.sources import PACKAGE_INSTALLER_KEYS, parse_package_list

SERVE_RUN_FUNCTIONS = {"ray.serve.run", "ray.serve.run_many"}


class Script:
    """A parsed Python script.

    A missing or invalid file is treated as empty. The error is reported later, when the script is run.
    """

    def __init__(self, path: Path) -> None:
        self._tree = ast.Module([], [])
        with suppress(OSError, SyntaxError, ValueError, RecursionError), warnings.catch_warnings(action="ignore"):
            self._tree = ast.parse(path.read_bytes())
        self._ast_nodes = list(ast.walk(self._tree))
        self._import_paths_by_alias: dict[str, str] = {}
        for node in self._ast_nodes:
            if isinstance(node, ast.Import | ast.ImportFrom):
                module_prefix = (
                    "." * node.level + f"{node.module}." * bool(node.module) if isinstance(node, ast.ImportFrom) else ""
                )
                for alias in node.names:
                    self._import_paths_by_alias[module_prefix if alias.name == "*" else alias.asname or alias.name] = (
                        module_prefix + alias.name
                    )

    @property
    def imports(self) -> set[str]:
        """The dotted names of everything that the script imports, and of the Ray functions that the script calls."""
        return {
            *self._import_paths_by_alias.values(),
            *(name for name in self._find_called_function_names(self._ast_nodes) if name.startswith("ray.")),
        }

    @property
    def possible_input_paths(self) -> set[str]:
        """The string literals in the script that could name a file or directory that it reads.

        Paths that the script creates, and paths inside them, are excluded.
        """
        output_paths = {
            str(getattr(node.args[0], "value", ""))
            for node in self._ast_nodes
            if isinstance(node, ast.Call) and node.args and _creates_path(node)
        }
        string_literals = {
            node.value for node in self._ast_nodes if isinstance(node, ast.Constant) and isinstance(node.value, str)
        }
        return {text for text in string_literals if not {text, text.partition("/")[0]} & output_paths}

    @property
    def calls_serve_run(self) -> bool:
        return bool(self._find_called_function_names(self._ast_nodes) & SERVE_RUN_FUNCTIONS)

    @property
    def connects_to_ray_on_import(self) -> bool:
        """Whether the script connects to Ray when imported, through a top-level call such as ``ray.init``."""
        top_level_expressions = (
            node.value for node in self._tree.body if isinstance(node, ast.Expr | ast.Assign | ast.AnnAssign)
        )
        return bool(
            self._find_called_function_names(top_level_expressions)
            & {*SERVE_RUN_FUNCTIONS, "ray.init", "ray.serve.start"}
        )

    @property
    def serve_app_variable_name(self) -> str:
        """The name of the global variable that holds the Serve application, or "" if there is none.

        This is the last top-level variable that is assigned the result of a ``.bind()`` call.
        """
        app_variable_names = [
            ast.unparse(node.targets[0])
            for node in self._tree.body
            if isinstance(node, ast.Assign)
            and any(name.endswith(".bind") for name in self._find_called_function_names([node.value]))
        ]
        return app_variable_names[-1] if app_variable_names and "ray.serve" in self.imports else ""

    @property
    def runtime_env_packages(self) -> list[str]:
        """The package requirements that are written as literals in the script's ``runtime_env`` arguments."""
        if not any(isinstance(node, ast.keyword) and node.arg == "runtime_env" for node in self._ast_nodes):
            return []
        key_value_pairs = [(node.arg, node.value) for node in self._ast_nodes if isinstance(node, ast.keyword)]
        for node in (candidate for candidate in self._ast_nodes if isinstance(candidate, ast.Dict)):
            key_value_pairs += zip((getattr(key, "value", None) for key in node.keys), node.values, strict=True)
        packages = []
        for value in (value for key, value in key_value_pairs if key in PACKAGE_INSTALLER_KEYS):
            with suppress(ValueError, TypeError):
                packages += parse_package_list(ast.literal_eval(value))
        return packages

    def _find_called_function_names(self, nodes: Iterable[ast.AST | None]) -> set[str]:
        function_name_parts = (ast.unparse(node.func).partition(".") for node in nodes if isinstance(node, ast.Call))
        return {
            self._import_paths_by_alias.get(root_name, root_name) + dot + attribute_path
            for root_name, dot, attribute_path in function_name_parts
        }


def _creates_path(call: ast.Call) -> bool:
    name = ast.unparse(call.func).rpartition(".")[2]
    if name == "open":
        return any(str(getattr(mode, "value", "")).startswith(("w", "a", "x")) for mode in call.args[1:2])
    return name.startswith(("mkdir", "makedirs", "save", "to_", "write_"))
