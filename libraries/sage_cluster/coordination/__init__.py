"""Coordination between several controllers, which are the machines from which operators manage a cluster.

Controllers share their decisions and leases by storing them on a few cluster nodes, called witnesses.

The record has:

- The intent: which nodes should run, the pause, a moved head, finished jobs. Every request carries the controller's
  copy, and the latest entry of each key wins, so copies converge.
- The definition: members, settings and work. Merged like the intent, but sent only when two copies differ.
- The version: orders operations. A hybrid logical clock that exceeds all that the witnesses have seen; wall time orders
  only operations that share no witness.
- The operation lease: one operation at a time. Renewed four times per `cluster.lease_timeout`; expires by the witness's
  monotonic clock, or at its reboot.
- The supervisor lease: one repairing supervisor. A repair takes the operation lease, and reads this lease and the
  intent in the same request.
- The held settings: the token and keepalive of the running cluster, where the configuration differs. Every start and
  repair uses them until a full stop, so nodes never disagree.
- The places: each started node's ``temp_dir``, and the head's ports. Status, repair and stop use them, so an edit takes
  effect only after an operator's stop.
- The stop mark: the version of the last stop, on each node. The node refuses an older start, so a stale controller
  cannot undo a stop.
- Unfinished operations. An operation is listed in the intent before it changes a node, and is removed by the request
  that releases its lease.
- A proposal, which holds the edits of an unfinished operation. If Ann raises `worker.num_cpus` and her controller
  dies, Bo's repeated `restart` applies her value although his file lacks it.
- An epoch, which tells a cluster from an earlier one of the same name. It is set once all witnesses have answered,
  and by `head move`. A copy that lacks the epoch loses its older entries, by wall time.
- An origin, which lists the keys of the cluster's first file that its first operation did not apply. A job that is in
  neither the definition nor the origin counts as removed; one in the origin has only not been started yet.

A cluster is identified by its head's name. `head move` marks the old head as stopped and moved, which rejects
configurations that still name it, and carries the record over. The move is cold, so it needs neither Redis nor a
floating address.

`shared_config.py` computes the configuration in effect from the operator's file, that file's digests at its last
comparison, and the definition with its earlier digests. The wanted nodes also have a local file: a stop must hold
with a full disk and no witness, and deleting that file needs no space.

Declared work is stored on the head, so a supervisor with an outdated configuration still restores the right work. A
job's submission id derives from its definition and the head's node id, so Ray itself rejects duplicates. The job's
own shell records its success. The definition has only the paths of local directories, and a controller reads only
those that its own file names.
"""
