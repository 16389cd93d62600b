"""A Ray Data job: squares the numbers up to --rows, writes them to squares.csv, and checks that each is there once."""

import argparse
from pathlib import Path

import ray
from transform import square

parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("--rows", type=int, default=2400)
parser.add_argument("--max-retries", type=int, help="of each task; by default Ray Data retries without limit")
options = parser.parse_args()

ray.init()
ray.data.DataContext.get_current().enable_progress_bars = False
# Unlike ray.data.range, this starts no read tasks, to which --max-retries would not apply.
numbers = ray.data.from_items([{"id": number} for number in range(options.rows)], override_num_blocks=12)
retries = {} if options.max_retries is None else {"max_retries": options.max_retries}
rows = numbers.map_batches(square, batch_size=None, **retries).take_all()
Path("squares.csv").write_text("".join(sorted(f"{row['id']},{row['square']}\n" for row in rows)))
print(f"{len(rows)} rows, {len({row['id'] for row in rows})} distinct")
