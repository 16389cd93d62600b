"""Custom Robocop rules for the cluster suites, which a project's settings name in ``custom_rules``."""

# Robocop and Robot Framework's parser have no type hints.
# mypy: disable-error-code="import-untyped", allow-subclassing-any
from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from functools import cache
from itertools import pairwise

from robocop.linter.rules import Rule, RuleSeverity, VisitorChecker
from robot.api import Token
from robot.conf.languages import Languages
from robot.libdocpkg import LibraryDocumentation
from robot.parsing.model.blocks import Block, File, SettingSection, TestCase
from robot.parsing.model.statements import (
    Comment,
    KeywordCall,
    Setup,
    Statement,
    Teardown,
    Template,
    TemplateArguments,
    Var,
    Variable,
)
from robot.utils import unescape

from sage_cli.data import get_bundled_path
from SageLibrary.tags import LEAVES_FAULT_ACTIVE_TAG

SUITE_LANGUAGES = Languages("zh-CN", add_english=True).languages
KEYWORD_LIBRARIES = (
    "SageLibrary",
    "SageLibrary.chinese.Chinese",
    *sorted(get_bundled_path("resources").rglob("*.resource")),
)
COMMAND_ARG_INDEX_BY_KEYWORD = {"runonnode": 1, "在节点上执行": 1, "executecommand": 0, "startcommand": 0}
"""Maps each keyword that runs a shell command to the index of the first argument that may contain the command."""
KEYWORD_BY_SHELL_COMMAND_REGEX = {
    r"\bray\s+stop\b": "Stop Workers",
    r"\bray\s+start\b": "Start Workers",
    r"\b(pkill|killall|kill)\b": "Inject Fault    raylet killed",
    r"\b(nft|iptables)\b": "Inject Fault    isolated",
    r"\btc\s+qdisc\b": "Inject Fault    delayed",
    r"\bip\s+link\s+set\b": "Inject Fault    unplugged",
    r"\b(reboot|poweroff|shutdown|halt)\b": "Inject Fault    power cut",
    r"\bfallocate\b": "Inject Fault    disk full",
}
RUN_ON_NODE_KEYWORDS = {"runonnode", "在节点上执行"}
QUOTED_TEXT_PATTERN = re.compile(
    r"""<<-?\s*['"]?(\w+)['"]?.*?\n\t*\1$ | \\. | '[^']*' | "(?:\\.|[^"\\])*" """, re.VERBOSE | re.DOTALL | re.MULTILINE
)
"""Matches here-documents, escaped characters and quoted text. Semicolons and newlines in them do not end a command."""
COMMAND_SEPARATOR_PATTERN = re.compile(r";(?!;)(?<!;;)|\n")
BLOCK_DELIMITER_PATTERN = re.compile(r"(do|done|then|elif|else|fi|esac)\b|[})]")
COMMAND_CONTINUATION_PATTERN = re.compile(r"(&|\||[{(]|;;|(^|\s)(do|then|else|in))$")
OR_FALLBACK_PATTERN = re.compile(r"\|\|\s*(true|:|break|continue|exit( \d+)?)$")
SET_ERREXIT_PATTERN = re.compile(r"set -[a-z]*e")
IGNORED_BY_ERREXIT_PATTERN = re.compile(r"^!|&&")


class StepsOutOfOrderRule(Rule):
    """Steps go in the order Given, When, Then. The prefixes `And` and `But` continue the previous step."""

    name = "steps-out-of-order"
    rule_id = "LAB01"
    message = "'{word}' cannot come {where}: the order is Given, When, Then; 'And' and 'But' continue a step"
    severity = RuleSeverity.WARNING
    added_in_version = "9.0.0"


class CommandInsteadOfKeywordRule(Rule):
    """Tests should use a Robot keyword instead of an equivalent shell command.

    A keyword's effect is verified, shown in the report, and undone after the test. A shell command's effect is not.
    """

    name = "command-instead-of-a-word"
    rule_id = "LAB02"
    message = "'{command}' is run as a shell command: use a keyword instead, such as '{word}'"
    severity = RuleSeverity.WARNING
    added_in_version = "9.0.0"


class TableWithoutColumnNamesRule(Rule):
    """A templated test needs a comment above its rows that names the columns, so that others can add rows."""

    name = "table-without-column-names"
    rule_id = "LAB03"
    message = "The table of '{test}' does not name its columns: write '# FAULT    TARGET' or the like above its rows"
    severity = RuleSeverity.WARNING
    added_in_version = "9.0.0"


class FaultWithoutTeardownRule(Rule):
    """A test that injects a fault needs a teardown, so that the fault is healed even if the test fails."""

    name = "fault-without-teardown"
    rule_id = "LAB04"
    message = "'{test}' calls '{word}', but no teardown heals it: add '[Teardown]    Heal Every Fault' or the like"
    severity = RuleSeverity.WARNING
    added_in_version = "9.0.0"


class IgnoredFailureRule(Rule):
    """A script passed to `Run On Node` must not ignore a failed command.

    For example, `a; b` succeeds even if `a` fails, because a shell reports only the status of its last command.
    """

    name = "ignored-command-failure"
    rule_id = "LAB05"
    message = "A failure of '{command}' is ignored: join the commands with '&&', or add '|| true' if it may fail"
    severity = RuleSeverity.WARNING
    added_in_version = "9.0.0"


class NodeScriptChecker(VisitorChecker):
    """Checks the shell scripts passed to `Run On Node` in tests, keywords and settings.

    Scripts that are stored in variables are checked too.
    """

    ignored_command_failure: IgnoredFailureRule

    def __init__(self) -> None:
        self._variables: dict[str, str] = {}
        self._has_run_on_node_template = False
        super().__init__()

    def visit_File(self, node: File) -> None:  # noqa: N802 - robocop calls it by this name
        """Check a suite or resource file, after clearing the variables and test template of the previous file."""
        self._variables, self._has_run_on_node_template = {}, False
        self.generic_visit(node)

    def visit_TestCase(self, node: Block) -> None:  # noqa: N802 - robocop calls it by this name
        """Check a test or keyword, then discard its variables and template so that they do not affect later ones."""
        enclosing_scope_state = dict(self._variables), self._has_run_on_node_template
        self.generic_visit(node)
        self._variables, self._has_run_on_node_template = enclosing_scope_state

    visit_Keyword = visit_TestCase  # noqa: N815 - robocop calls it by this name

    def visit_Statement(self, node: Statement) -> None:  # noqa: N802 - robocop calls it by this name
        """Check each `Run On Node` call in a statement.

        This includes calls nested in another keyword, such as `Wait Until Keyword Succeeds`.
        """
        if node.type == Token.DOCUMENTATION:
            return
        cells = node.get_tokens(Token.KEYWORD, Token.NAME, Token.ARGUMENT)
        run_on_node_indexes = [
            index
            for index, cell in enumerate(cells)
            if _split_step_prefix_and_keyword(cell.value)[2] in RUN_ON_NODE_KEYWORDS
        ]
        if node.type in {Token.TEMPLATE, Token.TEST_TEMPLATE}:
            self._has_run_on_node_template = bool(run_on_node_indexes)
        elif isinstance(node, TemplateArguments) and self._has_run_on_node_template:
            self._check_script(cells)
        for index in run_on_node_indexes:
            self._check_script(cells[index + 1 :])
        self._record_variable(node)

    def _check_script(self, arguments: Sequence[Token]) -> None:
        command_kwarg_tokens = [token for token in arguments if token.value.startswith(("command=", "命令="))]
        for script_token in command_kwarg_tokens or arguments[1:2]:
            text = script_token.value.partition("=")[2] if command_kwarg_tokens else script_token.value
            for command in _find_commands_with_ignored_failure(unescape(self._expand_variables(text))):
                self.ignored_command_failure.report(command=command, node=script_token)

    def _record_variable(self, node: Statement) -> None:
        values = [self._expand_variables(value) for value in node.get_values(Token.ARGUMENT)]
        if isinstance(node, Var | Variable):
            name, separator = node.name, node.separator
        elif (
            isinstance(node, KeywordCall)
            and node.assign
            and _normalise_robot_name(node.keyword) in {"catenate", "setvariable"}
        ):
            name, separator = node.assign[0], None
        else:
            return
        if values and values[0].startswith("SEPARATOR="):
            separator = values.pop(0).partition("=")[2]
        self._variables[_normalise_robot_name(name.rstrip("= "))] = (" " if separator is None else separator).join(
            values
        )

    def _expand_variables(self, text: str) -> str:
        return re.sub(
            r"(?<!\\)\$\{[^{}]+}", lambda match: self._variables.get(_normalise_robot_name(match[0]), match[0]), text
        )


class SuiteStyleChecker(VisitorChecker):
    """Checks the style of a suite's test cases.

    User keywords and resource files are exempt, because they implement the steps that tests use.
    """

    steps_out_of_order: StepsOutOfOrderRule
    command_instead_of_keyword: CommandInsteadOfKeywordRule
    table_without_column_names: TableWithoutColumnNamesRule
    fault_without_teardown: FaultWithoutTeardownRule

    def __init__(self) -> None:
        self._has_default_teardown = False
        self._has_default_template = False
        super().__init__()

    def visit_File(self, node: File) -> None:  # noqa: N802 - robocop calls it by this name
        """Record the suite's default teardown and template."""
        sections = [section for section in node.sections if isinstance(section, SettingSection)]
        setting_types = {statement.type for section in sections for statement in section.body}
        self._has_default_teardown = Token.TEST_TEARDOWN in setting_types
        self._has_default_template = Token.TEST_TEMPLATE in setting_types
        self.generic_visit(node)

    def visit_TestCase(self, node: TestCase) -> None:  # noqa: N802 - robocop calls it by this name
        """Apply the style rules to one test."""
        if self._has_default_template or any(isinstance(item, Template) for item in node.body):
            self._check_column_names(node)
            return
        keyword_calls = [item for item in node.body if isinstance(item, KeywordCall) and item.keyword]
        self._check_step_order(keyword_calls)
        for call in keyword_calls:
            self._report_replaceable_commands(call)
        if not self._has_default_teardown and not any(isinstance(item, Teardown) and item.name for item in node.body):
            setups = [item for item in node.body if isinstance(item, Setup) and item.name]
            self._check_teardown(node, [*setups, *keyword_calls])

    def _check_step_order(self, calls: list[KeywordCall]) -> None:
        current_phase = ""
        for call in calls:
            prefix, prefix_kind, _ = _split_step_prefix_and_keyword(call.keyword)
            if not prefix_kind:
                continue
            invalid_position = ""
            if prefix_kind in {"and", "but"}:
                invalid_position = "" if current_phase else "first"
            elif prefix_kind == "given" and current_phase in {"when", "then"}:
                invalid_position = f"after {current_phase.title()}"
            else:
                current_phase = prefix_kind
            if invalid_position:
                self.steps_out_of_order.report(word=prefix, where=invalid_position, node=call.get_token(Token.KEYWORD))

    def _report_replaceable_commands(self, call: KeywordCall) -> None:
        command_arg_index = COMMAND_ARG_INDEX_BY_KEYWORD.get(_split_step_prefix_and_keyword(call.keyword)[2])
        if command_arg_index is None:
            return
        for token in call.get_tokens(Token.ARGUMENT)[command_arg_index:]:
            for pattern, suggested_keyword in KEYWORD_BY_SHELL_COMMAND_REGEX.items():
                if match := re.search(pattern, token.value):
                    self.command_instead_of_keyword.report(command=match[0], word=suggested_keyword, node=token)

    def _check_column_names(self, node: TestCase) -> None:
        rows = [item for item in node.body if isinstance(item, TemplateArguments)]
        has_header_comment = (
            any(isinstance(item, Comment) and item.lineno < rows[0].lineno for item in node.body) if rows else True
        )
        if len(rows) > 1 and not has_header_comment:
            self.table_without_column_names.report(test=node.name, node=node.header)

    def _check_teardown(self, node: TestCase, steps: list[KeywordCall | Setup]) -> None:
        for step in steps:
            name = step.keyword if isinstance(step, KeywordCall) else step.name
            if _split_step_prefix_and_keyword(name)[2] in _find_keywords_needing_teardown():
                self.fault_without_teardown.report(test=node.name, word=name, node=node.header)
                return


def _find_commands_with_ignored_failure(script: str) -> Iterator[str]:
    """Yield the shell commands whose failure would go unnoticed.

    In ``a; b``, for example, ``a`` is yielded, because ``b`` runs even if ``a`` fails.
    """
    script_with_quotes_masked = QUOTED_TEXT_PATTERN.sub(lambda match: "_" * len(match[0]), script)
    separator_positions = [match.start() for match in COMMAND_SEPARATOR_PATTERN.finditer(script_with_quotes_masked)]
    command_spans = zip(
        [0, *(end_index + 1 for end_index in separator_positions)],
        [*separator_positions, len(script_with_quotes_masked)],
        strict=True,
    )
    masked_and_original_commands = [
        (script_with_quotes_masked[start_index:end_index].strip(), script[start_index:end_index].strip())
        for start_index, end_index in command_spans
    ]
    is_errexit_set = False
    for (masked_command, original_command), (next_masked_command, _) in pairwise(
        pair for pair in masked_and_original_commands if pair[0]
    ):
        is_errexit_set |= bool(SET_ERREXIT_PATTERN.match(masked_command))
        exits_on_failure = is_errexit_set and not IGNORED_BY_ERREXIT_PATTERN.search(masked_command)
        if not (
            exits_on_failure
            or BLOCK_DELIMITER_PATTERN.match(next_masked_command)
            or COMMAND_CONTINUATION_PATTERN.search(masked_command)
            or OR_FALLBACK_PATTERN.search(masked_command)
        ):
            yield " ".join(original_command.split())


@cache
def _find_keywords_needing_teardown() -> set[str]:
    """Return the normalised names of the keywords that are tagged as needing a teardown."""
    keywords = [keyword for library in KEYWORD_LIBRARIES for keyword in LibraryDocumentation(str(library)).keywords]
    return {_normalise_robot_name(keyword.name) for keyword in keywords if LEAVES_FAULT_ACTIVE_TAG in keyword.tags}


def _split_step_prefix_and_keyword(name: str) -> tuple[str, str, str]:
    """Split a test step into (prefix, prefix kind, normalised keyword name).

    For example, "Given A Cluster" becomes ("Given", "given", "acluster").
    """
    first_word, _, keyword_name = name.partition(" ")
    for language in SUITE_LANGUAGES:
        for kind in ("given", "when", "then", "and", "but"):
            if (
                first_word.lower() in {prefix.lower() for prefix in getattr(language, f"{kind}_prefixes")}
                and keyword_name
            ):
                return first_word, kind, _normalise_robot_name(keyword_name)
    return "", "", _normalise_robot_name(name)


def _normalise_robot_name(name: str) -> str:
    return name.replace(" ", "").replace("_", "").lower()
