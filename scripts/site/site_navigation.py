"""A Sphinx extension that makes the README the site's front page, and its groups of pages the navigation."""

from __future__ import annotations

import re
import shutil
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from sphinx.application import Sphinx

GROUPS_HEADING = "\n## Documentation\n"
TRANSLATION_PREFIX = "README."


def _render_toctrees(readme: str) -> str:
    """Return a hidden table of contents for each group of pages that the README lists."""
    listing = readme.partition(GROUPS_HEADING)[2].partition("\n## ")[0]
    toctrees = []
    for group in listing.split("\n### ")[1:]:
        caption = group.partition("\n")[0]
        pages = dict.fromkeys(re.findall(r"\]\(([^)#]+)\.md\)", group))
        toctrees.append("\n".join(["```{toctree}", ":hidden:", f":caption: {caption}", "", *pages, "```"]))
    return "\n\n".join(toctrees)


def _add_navigation(app: Sphinx, page: str, source: list[str]) -> None:
    if page == app.config.root_doc:
        source[0] += f"\n{_render_toctrees(source[0])}\n"
    elif page.startswith(TRANSLATION_PREFIX):
        app.env.metadata[page]["orphan"] = True  # only the README links to it


def _write_index(app: Sphinx, error: Exception | None) -> None:
    if error is None:
        shutil.copyfile(app.outdir / f"{app.config.root_doc}.html", app.outdir / "index.html")


def setup(app: Sphinx) -> None:
    """Register the extension."""
    app.connect("source-read", _add_navigation)
    app.connect("build-finished", _write_index)
