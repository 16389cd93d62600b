"""Coordination between several controllers, which are the machines from which operators manage a cluster.

Controllers share their decisions and leases by storing them on a few cluster nodes, called witnesses.

Besides the mechanisms in docs/architecture.md, the record has:

- Unfinished operations. An operation is listed in the intent before it changes a node, and is removed by the request
  that releases its lease.
- A proposal, which holds the edits of an unfinished operation. If Ann raises `worker.num_cpus` and her controller
  dies, Bo's repeated `restart` applies her value although his file lacks it.
- An epoch, which tells a cluster from an earlier one of the same name. It is set once all witnesses have answered,
  and by `head move`. A copy that lacks the epoch loses its older entries, by wall time.
- An origin, which lists the keys of the cluster's first file that its first operation did not apply. A job that is in
  neither the definition nor the origin counts as removed; one in the origin has only not been started yet.

`shared_config.py` computes the configuration in effect from the operator's file, that file's digests at its last
comparison, and the definition with its earlier digests. The wanted nodes also have a local file: a stop must hold
with a full disk and no witness, and deleting that file needs no space.

Declared work is stored on the head, so a supervisor with an outdated configuration still restores the right work. A
job's submission id derives from its definition and the head's node id, so Ray itself rejects duplicates. The job's
own shell records its success. The definition has only the paths of local directories, and a controller reads only
those that its own file names.
"""
