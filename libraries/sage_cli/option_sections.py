"""Help that lists a command's options under headings."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

import click

UNLISTED_OPTIONS_HEADING = "Other"
"""The help heading for options that are not assigned to a section."""


class SectionedCommand(click.Command):
    """A copy of ``command`` whose help lists the options under headings.

    ``sections`` maps each heading to an ordered list of options, such as ``--workers``. Options that the command lacks
    are skipped, so that similar commands can share their sections.
    """

    def __init__(self, command: click.Command, sections: Mapping[str, Sequence[str]]) -> None:
        super().__init__(command.name)
        vars(self).update(vars(command))
        self.sections = sections

    def group_options(self, ctx: click.Context) -> dict[str, list[click.Option]]:
        """Return the visible options under each heading that has any."""
        unlisted = {
            max(option.opts, key=len): option
            for option in self.get_params(ctx)
            if isinstance(option, click.Option) and not option.hidden
        }
        groups = {
            heading: [unlisted.pop(name) for name in names if name in unlisted]
            for heading, names in self.sections.items()
        }
        groups[UNLISTED_OPTIONS_HEADING] = list(unlisted.values())
        return {f"{heading} Options": options for heading, options in groups.items() if options}

    def format_options(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        for heading, options in self.group_options(ctx).items():
            with formatter.section(heading):
                formatter.write_dl([row for option in options if (row := option.get_help_record(ctx))])
