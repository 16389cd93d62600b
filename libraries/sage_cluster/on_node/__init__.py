"""Code that runs on nodes. It is sent over SSH and uses only the standard library, so nothing is installed.

To add an operation:

Check first whether `ProbeResponse` in `on_node/protocol/` already has the data; every status fetches it.
1. Add a function to a folder of `libraries/sage_cluster/on_node/` that takes a `NodeSpec`, or a TypedDict derived from
   it, and returns a TypedDict.
   - Use only Python 3.9's standard library, and import its other modules as `from sage_cluster.on_node.x import y`.
   - Import `protocol` only under `if TYPE_CHECKING:`, and annotate the result with the TypedDict's plain name.
   - In modules that `probe` imports, import lazily what a status does not always need.
   - Raise `CannotError` for expected failures.
   - Declare with `@runs_in` whether it runs on the host or in the image.
2. Call it from a method of `RayNodes` in `nodes/agent.py`, and list it in `COMMANDS` of
   `tests/unit/sage_cluster/nodes/test_agent.py`.
3. Add a manager method. One that changes the cluster calls `validate_operation_options` and works inside
   `operations.run(...)`, which locks and writes the journal. Give its `Operation` the arguments that repeat it, and add
   it to `tests/support/interruptions.py`. `run_on_nodes(...)` fans out to nodes. A query does neither, so it works
   during an operation.
4. Add a command in `cli/` that calls `run_operation(...)` or `query_cluster(...)`. Register it in `cli/main.py`, and in
   `OPERATIONS` or `QUESTIONS` of `tests/unit/sage_cluster/cli/test_cluster_cli.py`.
5. Test it on real nodes in `tests/integration/sage_cluster`.
6. Give each error a `fix=` or an entry in `docs/fixes.yaml`, and run `make docs`.
"""
