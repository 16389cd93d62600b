"""Draws small SVG line charts that show how results have changed over past test runs."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, ClassVar

from sage_results.recording.history import compute_pass_percentage
from sage_results.report.frame import render_template

CHART_WIDTH, CHART_HEIGHT = 320, 96
LEFT_MARGIN, RIGHT_MARGIN, TOP_MARGIN, BOTTOM_MARGIN = 46, 74, 12, 10


@dataclass(frozen=True)
class TrendChart:
    """A line chart whose vertical axis runs from 0 to the value that ``axis_max_label`` shows.

    ``dots`` holds the data points as (x, y, tooltip), with coordinates in pixels.
    """

    title: str
    axis_max_label: str
    axis_zero_label: str
    dots: list[tuple[float, float, str]]
    last: str
    width: ClassVar = CHART_WIDTH
    height: ClassVar = CHART_HEIGHT
    left: ClassVar = LEFT_MARGIN
    right: ClassVar = CHART_WIDTH - RIGHT_MARGIN
    plot_top_y: ClassVar = TOP_MARGIN
    plot_bottom_y: ClassVar = CHART_HEIGHT - BOTTOM_MARGIN

    @classmethod
    def from_points(
        cls, title: str, points: list[tuple[str, float]], unit: str, fixed_axis_max: float | None = None
    ) -> TrendChart:
        """Build a chart from (label, value) points, oldest first.

        ``fixed_axis_max`` is the upper end of the vertical axis. It defaults to the largest value.
        """
        axis_max = fixed_axis_max or max(value for _, value in points) or 1.0
        point_spacing = (CHART_WIDTH - LEFT_MARGIN - RIGHT_MARGIN) / max(len(points) - 1, 1)
        plotted_points = [
            (
                LEFT_MARGIN + point_spacing * point_index,
                TOP_MARGIN + (CHART_HEIGHT - TOP_MARGIN - BOTTOM_MARGIN) * (1 - min(value / axis_max, 1.0)),
                f"{label}: {value:.3g}{unit}",
            )
            for point_index, (label, value) in enumerate(points)
        ]
        return cls(title, f"{axis_max:.3g}{unit}", f"0{unit}", plotted_points, f"{points[-1][1]:.3g}{unit}")


def build_charts(run_summaries: list[dict[str, Any]]) -> list[TrendChart]:
    """Build a trend chart for each metric that was recorded in at least two runs. The oldest run is on the left."""
    metrics: list[tuple[str, Callable[[dict[str, Any]], float | None], str, float | None]] = [
        ("Tests passed", compute_pass_percentage, "%", 100.0),
        ("Noticed, median of all faults", lambda run: run.get("noticed"), " s", None),
        ("Repaired, median of all faults", lambda run: run.get("repaired"), " s", None),
    ]
    trend_charts = []
    for title, get_value, unit, fixed_axis_max in metrics:
        points = [
            (str(run["time"]), metric_value) for run in run_summaries if (metric_value := get_value(run)) is not None
        ]
        if len(points) > 1:
            trend_charts.append(TrendChart.from_points(title, points, unit, fixed_axis_max))
    return trend_charts


def render_chart(chart: TrendChart) -> str:
    return render_template("chart", chart=chart)
