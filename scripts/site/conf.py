"""Sphinx's settings for the manual as a site. The source directory is the repository's root; see scripts/site.sh."""

import sys
from pathlib import Path

from sage_cli import DISTRIBUTION, VERSION

sys.path.insert(0, str(Path(__file__).parent))

project = DISTRIBUTION
release = VERSION
extensions = ["myst_parser", "site_navigation", "site_links"]

root_doc = "README"
include_patterns = ["*.md", "docs", "docs/*.md"]

myst_heading_anchors = 6  # with the names that GitHub gives them
smartquotes = False  # they would turn the hyphens of an option into a dash
highlight_language = "text"
suppress_warnings = ["misc.highlighting_failure"]  # Pygments need not know a block's language, such as CSV

html_theme = "furo"
html_title = f"{project} {release}"
html_show_copyright = False
html_copy_source = False
html_use_index = False
