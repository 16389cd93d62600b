"""Parses a bash script into commands and groups of commands.

tree-sitter-bash parses the script's structure, and is imported on first use. This module handles words and quoting.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from functools import cached_property, lru_cache
from typing import TYPE_CHECKING, Literal

if TYPE_CHECKING:
    from tree_sitter import Node

CompoundKind = Literal["sequence", "and", "or", "pipeline", "subshell", "control"]

MAX_SCRIPT_LENGTH = 32_768
"""The maximum length of a script or of an expanded word, in characters."""
MAX_SUBSTITUTION_DEPTH = 6
"""The maximum nesting depth of ``$(...)``.

Quoted substitutions are parsed a second time as scripts, so each level doubles the parsing time.
"""

_COMPOUND_KIND_BY_NODE_TYPE: dict[str, CompoundKind] = {
    "program": "sequence",
    "compound_statement": "sequence",
    "pipeline": "pipeline",
    "subshell": "subshell",
}
_SIMPLE_COMMAND_NODE_TYPES = {
    "command",
    "declaration_command",
    "unset_command",
    "variable_assignment",
    "variable_assignments",
}
_SUBSTITUTION_NODE_TYPES = {"command_substitution", "process_substitution"}
_STATEMENT_NODE_TYPES = {
    *(
        *_COMPOUND_KIND_BY_NODE_TYPE,
        *_SIMPLE_COMMAND_NODE_TYPES,
        "test_command",
        "list",
        "redirected_statement",
        "negated_command",
        "function_definition",
    ),
    *("if_statement", "case_statement", "while_statement", "for_statement", "c_style_for_statement"),
}
_DOUBLE_QUOTED_REGEX = r'"(?:\\.|[^"\\])*"'
_COMMENT_OR_QUOTING_PATTERN = re.compile(rf"(?<!\S)#[^\n]*|'[^']*'|{_DOUBLE_QUOTED_REGEX}|\\.", re.DOTALL)
_VARIABLE_REGEX = r"\$(?:\w+|\{\w+\})"
_WORD_PART_PATTERN = re.compile(rf"'[^']*'|{_DOUBLE_QUOTED_REGEX}|\\.|{_VARIABLE_REGEX}|.", re.DOTALL)
_DOUBLE_QUOTED_TOKEN_PATTERN = re.compile(rf'\\[$`"\\\n]|{_VARIABLE_REGEX}|.', re.DOTALL)
_ASSIGNMENT_PATTERN = re.compile(r"[A-Za-z_]\w*\+?=")
_NON_FILE_TARGET_PATTERN = re.compile(r"\d|-|/dev/(null|stdout|stderr)")


class ShellSyntaxError(ValueError):
    """A shell command cannot be parsed."""


@dataclass(frozen=True)
class ShellWord:
    """One word of a shell command. ``text`` is the original source text, including quotes."""

    text: str

    @cached_property
    def unquoted_text(self) -> str:
        """The shell word with its quotes removed. Variables and substitutions are not expanded."""
        return "".join(part for part, _ in self._split_by_quoting())

    @property
    def is_assignment(self) -> bool:
        """Whether the word has the form NAME=value."""
        return bool(_ASSIGNMENT_PATTERN.match(self.unquoted_text))

    def expand(self, variables: Mapping[str, str] | None = None) -> str | None:
        """Return this shell word with its quotes removed and its variables expanded.

        ``variables`` holds the known variable values. Return None if the word cannot be expanded from these values
        alone, for example because it contains an unknown variable or `$(...)`. Also return None if the result is too
        long.
        """
        expanded_text = ""
        for part, quote_char in self._split_by_quoting():
            is_tilde_expansion = part == "~" and not quote_char and expanded_text[-1:] in {"", "=", ":"}
            if quote_char == "'" or not (is_tilde_expansion or part[:1] in {"$", "`"}):
                expanded_text += part
                continue
            variable_value = (variables or {}).get(part.strip("${}"))
            if (
                variable_value is None
                or len(expanded_text) + len(variable_value) > MAX_SCRIPT_LENGTH
                or (not quote_char and len(variable_value.split()) != 1)
            ):
                return None
            expanded_text += variable_value
        return expanded_text

    def _split_by_quoting(self) -> Iterator[tuple[str, str]]:
        """Split this shell word into (text, quote character) pairs. The quote character is "" for unquoted text.

        A backslash-escaped character is reported as single-quoted, because the shell takes both literally.
        """
        for part in _WORD_PART_PATTERN.findall(self.text):
            if part[0] == '"' and part[1:]:
                for piece in _DOUBLE_QUOTED_TOKEN_PATTERN.findall(part[1:-1]):
                    yield (piece[1:].strip("\n"), "'") if piece[0] == "\\" and piece[1:] else (piece, '"')
            elif part[0] in "'\\" and part[1:]:
                yield part[1:-1] if part[0] == "'" else part[1:], "'"
            else:
                yield part, ""


@dataclass(frozen=True)
class Command:
    """A single shell command.

    ``words`` includes any leading variable assignments. ``substitutions`` holds the commands nested in ``$(...)``.
    """

    text: str
    words: tuple[ShellWord, ...]
    substitutions: tuple[Statement, ...] = ()
    redirections: tuple[str, ...] = ()

    @cached_property
    def arguments(self) -> list[str]:
        """The program and its arguments, with quotes removed. Empty if the command only assigns variables."""
        program_index = next(
            (index for index, word in enumerate(self.words) if not word.is_assignment), len(self.words)
        )
        return [word.unquoted_text for word in self.words[program_index:]]

    @property
    def program(self) -> str:
        """The program's name without its directory."""
        return "".join(self.arguments[:1]).rpartition("/")[2]

    @property
    def writes_file(self) -> bool:
        """Whether output is redirected to a file."""
        redirection_matches = (re.fullmatch(r"[\d&]*<?>[>|&]?\s*(.*)", text, re.DOTALL) for text in self.redirections)
        return any(match and not _NON_FILE_TARGET_PATTERN.fullmatch(match[1]) for match in redirection_matches)


@dataclass(frozen=True)
class CompoundStatement:
    """A compound shell statement, such as a pipeline or an ``&&`` list.

    ``kind`` says how the ``parts`` are combined. Conditionals, loops, negations and function definitions all have the
    kind "control".
    """

    text: str
    kind: CompoundKind
    parts: tuple[Statement, ...]


Statement = Command | CompoundStatement


@lru_cache(maxsize=256)  # a nested script would otherwise be parsed again for each enclosing level
def parse_script(script: str) -> Statement:
    """Parse a bash script into a tree of statements. Raises ShellSyntaxError."""
    import tree_sitter  # noqa: PLC0415 - most configurations have no shell commands
    import tree_sitter_bash  # noqa: PLC0415

    if len(script) > MAX_SCRIPT_LENGTH:
        raise ShellSyntaxError(f"it has more than {MAX_SCRIPT_LENGTH} characters")
    # Work around two tree-sitter quirks: it ends a word at a line continuation, and it joins a line that begins with a
    # backslash to the previous line.
    script_without_continuations = _COMMENT_OR_QUOTING_PATTERN.sub(
        lambda match: "" if match[0] == "\\\n" else match[0], script.replace("\r\n", "\n")
    )
    source = script_without_continuations.replace("\n\\", "\n \\").encode(errors="replace")
    root = tree_sitter.Parser(tree_sitter.Language(tree_sitter_bash.language())).parse(source).root_node
    if root.has_error:
        raise ShellSyntaxError("it is not valid bash, or a quote or bracket is not closed")
    try:
        statement = _SyntaxTreeConverter(source).convert_node(root)
        depth = _measure_substitution_depth(statement)
    except RecursionError as error:
        raise ShellSyntaxError("it is nested too deeply") from error
    if depth > MAX_SUBSTITUTION_DEPTH:
        raise ShellSyntaxError("it is nested too deeply")
    return statement


def _measure_substitution_depth(statement: Statement) -> int:
    if isinstance(statement, CompoundStatement):
        return max(map(_measure_substitution_depth, statement.parts), default=0)
    return 1 + max(map(_measure_substitution_depth, statement.substitutions), default=-1)


def iter_commands(statement: Statement) -> Iterator[Command]:
    """Yield every simple command in a shell statement, including those nested in ``$(...)``."""
    if isinstance(statement, Command):
        yield statement
    for part in statement.substitutions if isinstance(statement, Command) else statement.parts:
        yield from iter_commands(part)


class _SyntaxTreeConverter:
    """Converts the tree-sitter nodes of one script into statements."""

    def __init__(self, source: bytes) -> None:
        self._source = source

    def convert_node(self, node: Node) -> Statement:
        text = self._get_source_text(node.start_byte, node.end_byte).strip()
        if node.type == "redirected_statement":
            return self._convert_redirected_statement(node, text)
        if node.type == "test_command":
            return Command(
                text, (ShellWord("test"),), self._find_outermost_statements([node], _SUBSTITUTION_NODE_TYPES)
            )
        if node.type in _SIMPLE_COMMAND_NODE_TYPES:
            nodes = [node] if node.type == "variable_assignment" else node.children
            words = self._join_into_words(child for child in nodes if not child.type.endswith("_redirect"))
            command = Command(
                text, words, self._find_outermost_statements(nodes, _SUBSTITUTION_NODE_TYPES | {"subshell"})
            )
            return self._with_redirections(command, [child for child in nodes if child.type.endswith("_redirect")])
        kind = _COMPOUND_KIND_BY_NODE_TYPE.get(
            node.type, "sequence" if node.type in _SUBSTITUTION_NODE_TYPES else "control"
        )
        if node.type == "list":
            kind = "and" if any(child.type == "&&" for child in node.children) else "or"
        parts: list[Statement] = []
        for part in self._find_outermost_statements(node.children, _STATEMENT_NODE_TYPES):
            parts += part.parts if isinstance(part, CompoundStatement) and part.kind == kind == "and" else [part]
        return CompoundStatement(text, kind, tuple(parts))

    def _convert_redirected_statement(self, node: Node, text: str) -> Statement:
        body = node.child_by_field_name("body")
        redirections = [child for child in node.children if child.type.endswith("_redirect")]
        return self._attach_redirections(self.convert_node(body) if body else Command("", ()), redirections, text)

    def _attach_redirections(
        self, statement: Statement, redirection_nodes: list[Node], statement_text: str
    ) -> Statement:
        """Attach redirections to the last command of a statement, as bash does.

        This corrects tree-sitter, which applies the redirection in `a && b >file` to both commands.
        """
        if isinstance(statement, CompoundStatement) and not statement.parts:
            statement = Command(statement.text, ())
        if isinstance(statement, CompoundStatement):
            last_statement = statement.parts[-1]
            text_with_redirections = (
                f"{last_statement.text} "
                f"{self._get_source_text(redirection_nodes[0].start_byte, redirection_nodes[-1].end_byte)}"
            )
            return CompoundStatement(
                statement_text,
                statement.kind,
                (
                    *statement.parts[:-1],
                    self._attach_redirections(last_statement, redirection_nodes, text_with_redirections),
                ),
            )
        nested_statements = self._find_outermost_statements(redirection_nodes, _STATEMENT_NODE_TYPES)
        command = replace(statement, text=statement_text, substitutions=(*statement.substitutions, *nested_statements))
        return self._with_redirections(command, redirection_nodes)

    def _with_redirections(self, command: Command, redirection_nodes: list[Node]) -> Command:
        for node in redirection_nodes:
            # tree-sitter mistakes the arguments after a redirection for additional redirection targets.
            target, *trailing_arguments = self._join_into_words(node.children_by_field_name("destination")) or [None]
            text = self._get_source_text(node.start_byte, node.end_byte)
            if target and trailing_arguments:
                text = text[: text.index(target.text, text.find(">") + 1) + len(target.text)]
            command = replace(
                command, words=(*command.words, *trailing_arguments), redirections=(*command.redirections, text)
            )
        return command

    def _join_into_words(self, nodes: Iterable[Node]) -> tuple[ShellWord, ...]:
        """Join adjacent syntax nodes into shell words, because tree-sitter splits words such as ``$A-$B/x``."""
        word_byte_ranges: list[list[int]] = []
        for node in nodes:
            if word_byte_ranges and "\n" in self._get_source_text(word_byte_ranges[-1][1], node.start_byte + 1):
                raise ShellSyntaxError("the end of one of its lines is ambiguous")
            if word_byte_ranges and word_byte_ranges[-1][1] == node.start_byte:
                word_byte_ranges[-1][1] = node.end_byte
            else:
                word_byte_ranges.append([node.start_byte, node.end_byte])
        return tuple(ShellWord(self._get_source_text(*span)) for span in word_byte_ranges)

    def _find_outermost_statements(self, nodes: Iterable[Node], node_types: set[str]) -> tuple[Statement, ...]:
        """Find the outermost syntax nodes that have one of the given types, and convert them to statements."""
        statements: list[Statement] = []
        for node in nodes:
            statements += (
                [self.convert_node(node)]
                if node.type in node_types
                else self._find_outermost_statements(node.children, node_types)
            )
        return tuple(statements)

    def _get_source_text(self, start: int, end: int) -> str:
        return self._source[start:end].decode(errors="replace")
