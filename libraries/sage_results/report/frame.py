"""Renders the report's HTML from Jinja templates. The templates contain all markup and escape every value."""

from __future__ import annotations

from jinja2 import Environment, PackageLoader, StrictUndefined

from sage_results.recording.verdict import OUTCOME_EXPLANATIONS, OUTCOMES_BY_SEVERITY, Outcome
from sage_results.report import excerpts, wording
from sage_results.report.colours import CATEGORY_BY_NODE_STATE, COLOUR_BY_STATE_CATEGORY

OUTCOME_DISPLAY_ORDER = (*OUTCOMES_BY_SEVERITY, Outcome.SKIPPED)

_jinja_environment = Environment(
    loader=PackageLoader("sage_results.report"),
    autoescape=True,
    undefined=StrictUndefined,
    trim_blocks=True,
    lstrip_blocks=True,
)
_jinja_environment.globals.update(
    BAD_FIRST=OUTCOME_DISPLAY_ORDER,
    MEANING=OUTCOME_EXPLANATIONS,
    KINDS=COLOUR_BY_STATE_CATEGORY,
    CATEGORY_BY_NODE_STATE=CATEGORY_BY_NODE_STATE,
    PASSED=Outcome.PASSED,
)
_jinja_environment.filters.update(
    px="{:.1f}".format, seconds=wording.format_seconds, moment=wording.format_timestamp, clock=wording.format_duration
)
_jinja_environment.filters.update(
    detected=wording.format_detection_time, repaired=wording.format_repair_time, verdict=wording.describe_fault_verdict
)
_jinja_environment.filters.update(
    since=wording.format_elapsed_seconds,
    message_excerpts=excerpts.split_message_into_excerpts,
    output_excerpts=excerpts.split_output_into_excerpts,
)


def render_template(template_name: str, **values: object) -> str:
    """Render the named template with the given variables.

    Raises jinja2.UndefinedError if the template uses a variable that was not given.
    """
    return str(_jinja_environment.get_template(f"{template_name}.html.j2").render(values))
