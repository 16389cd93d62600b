"""A Sphinx extension that replaces a link to a directory of the repository with the directory's path.

MyST copies a linked file into the site, but would report a link to a directory as broken.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from docutils import nodes
from sphinx.addnodes import pending_xref

if TYPE_CHECKING:
    from sphinx.application import Sphinx


def _replace_directory_links(app: Sphinx, document: nodes.document) -> None:
    for link in list(document.findall(pending_xref)):
        relative_path, path = app.env.relfn2path(link["reftarget"])
        if link["reftarget"] and (app.srcdir / path).is_dir():
            link.replace_self(
                [*link.children, nodes.Text(" ("), nodes.literal(text=f"{relative_path}/"), nodes.Text(")")]
            )


def setup(app: Sphinx) -> None:
    """Register the extension."""
    app.connect("doctree-read", _replace_directory_links)
