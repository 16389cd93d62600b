"""Print an SVG diagram of the packages in libraries/ and the imports between them.

Packages are arranged in the layers that pyproject.toml defines for import-linter. Each arrow is an import in the source
code. An arrow from A to C is omitted if there are arrows from A to B and from B to C.

usage: python scripts/draw_packages.py >docs/packages.svg
"""

from __future__ import annotations

import sys
import tomllib
from pathlib import Path
from xml.sax.saxutils import escape

import grimp

REPOSITORY_ROOT = Path(__file__).resolve().parents[1]
BOX_WIDTH, BOX_GAP, LAYER_HEIGHT, MARGIN = 140, 14, 74, 16
SVG_STYLESHEET = """
text { font: 13px system-ui, sans-serif; fill: #1c2430; text-anchor: middle; }
.title { font-weight: 600; font-size: 15px; text-anchor: start; }
rect { fill: #f4f6f9; stroke: #8a97a8; }
path { fill: none; stroke: #2f6db3; stroke-opacity: .55; }
marker path { fill: #2f6db3; stroke: none; }
@media (prefers-color-scheme: dark) {
  text { fill: #e6eaf0; } rect { fill: #1d242e; stroke: #66758a; }
  path { stroke: #6aa5e8; } marker path { fill: #6aa5e8; }
}"""
ImportEdge = tuple[str, str]


def read_import_layers() -> dict[str, list[list[str]]]:
    """Read the import-linter layers of each top-level package from pyproject.toml. The top layer comes first."""
    pyproject = tomllib.loads((REPOSITORY_ROOT / "pyproject.toml").read_text(encoding="utf-8"))
    return {
        contract["containers"][0]: [layer.split(" | ") for layer in contract["layers"]]
        for contract in pyproject["tool"]["importlinter"]["contracts"]
        if "containers" in contract and "." not in contract["containers"][0]
    }


def find_import_edges(root_package: str, packages: list[str]) -> list[ImportEdge]:
    """Return the imports between packages as (importer, imported) pairs.

    A pair is omitted if the importer also depends on the imported package indirectly.
    """
    graph = grimp.build_graph(root_package, cache_dir=None)
    for package in packages:
        graph.squash_module(f"{root_package}.{package}")
    direct_imports = {
        importer: {
            dependency
            for dependency in packages
            if importer != dependency and _imports_directly(graph, root_package, importer, dependency)
        }
        for importer in packages
    }

    def find_transitive_imports(source_package: str) -> set[str]:
        return direct_imports[source_package].union(
            *(find_transitive_imports(dependency) for dependency in direct_imports[source_package])
        )

    return [
        (importer, dependency)
        for importer in packages
        for dependency in packages
        if dependency in direct_imports[importer]
        and not any(
            dependency in find_transitive_imports(intermediate_package)
            for intermediate_package in direct_imports[importer]
        )
    ]


def _imports_directly(graph: grimp.ImportGraph, root_package: str, importer: str, imported_package: str) -> bool:
    return bool(
        graph.direct_import_exists(importer=f"{root_package}.{importer}", imported=f"{root_package}.{imported_package}")
    )


def draw_diagram() -> str:
    """Return the package diagram as SVG."""
    layers_by_root_package = read_import_layers()
    max_columns = max(len(layer) for root_package in layers_by_root_package.values() for layer in root_package)
    width = 2 * MARGIN + max_columns * BOX_WIDTH + (max_columns - 1) * BOX_GAP
    svg_elements, y_offset = [], MARGIN
    for root_package, layers in layers_by_root_package.items():
        svg_elements.append(f'<text class="title" x="{MARGIN}" y="{y_offset + 14}">{root_package}</text>')
        y_offset += 30
        position_by_package = {}
        for row_index, row in enumerate(layers):
            x_offset = (width - len(row) * BOX_WIDTH - (len(row) - 1) * BOX_GAP) / 2
            for column, package in enumerate(row):
                position_by_package[package] = (
                    x_offset + column * (BOX_WIDTH + BOX_GAP),
                    y_offset + row_index * LAYER_HEIGHT,
                )
        for importer, dependency in find_import_edges(root_package, list(position_by_package)):
            (x1, y1), (x2, y2) = position_by_package[importer], position_by_package[dependency]
            x1, x2, y1 = x1 + BOX_WIDTH / 2, x2 + BOX_WIDTH / 2, y1 + 30
            bezier_control_offset = (y2 - y1) / 2
            arrow_path_data = (
                f"M{x1:g},{y1:g} C{x1:g},{y1 + bezier_control_offset:g} {x2:g},{y2 - bezier_control_offset:g} "
                f"{x2:g},{y2:g}"
            )
            svg_elements.append(f'<path d="{arrow_path_data}" marker-end="url(#head)"/>')
        for package, (x, y) in position_by_package.items():
            svg_elements.append(f'<rect x="{x:g}" y="{y:g}" width="{BOX_WIDTH}" height="30" rx="4"/>')
            svg_elements.append(f'<text x="{x + BOX_WIDTH / 2:g}" y="{y + 20:g}">{escape(package)}</text>')
        y_offset += len(layers) * LAYER_HEIGHT
    arrowhead_marker_tag = (
        '<marker id="head" viewBox="0 0 8 8" refX="7" refY="4" markerWidth="7" markerHeight="7" orient="auto">'
    )
    return "\n".join(
        [
            f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {width} {y_offset}" '
            'role="img" aria-labelledby="title">',
            '<title id="title">The packages by layer; arrows point to imported packages</title>',
            f"<style>{SVG_STYLESHEET}</style>",
            f'<defs>{arrowhead_marker_tag}<path d="M0,0 L8,4 L0,8 z"/></marker></defs>',
            *svg_elements,
            "</svg>",
            "",
        ]
    )


if __name__ == "__main__":
    sys.stdout.write(draw_diagram())
