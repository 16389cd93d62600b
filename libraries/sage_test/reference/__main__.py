"""Write the keyword reference as a Markdown page and as a libdoc HTML page.

Usage: ``python -m sage_test.reference PAGE.md PAGE.html``
"""

from __future__ import annotations

import sys
from pathlib import Path

from sage_test.reference.keywords import write_html_reference
from sage_test.reference.markdown import render_markdown_page

if __name__ == "__main__":
    markdown_path, html_path = (Path(argument) for argument in sys.argv[1:])
    markdown_path.write_text(render_markdown_page(), encoding="utf-8")
    write_html_reference(html_path)
