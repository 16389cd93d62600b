about: SAGE's own managers, from the release of isage-cli or the checkout that SAGE_SOURCE names; they run on the head
ignores:
  - head.num_cpus
  - head.object_store_memory
  - head.log_dir
  - head.dashboard
  - worker.num_cpus
  - worker.num_gpus
  - worker.object_store_memory
  - worker.log_dir
  - cluster.drain_timeout
  - cluster.stop_timeout
  - cluster.start_concurrency
  - cluster.version_check
timeout: 300   # a deployment waits 30 s for each worker
files:
  sage: |
    exec python -P -m sage_harness.managers.sage --config {{ config | quote }} --results {{ results | quote }} \
      --workers {{ listed | join(",") | quote }} "$@"
commands:
  identify: python -P -m sage_harness.managers.sage identify
  prepare: bash sage fetch {{ cwd }} && bash sage cluster version
  start: bash sage cluster start
  stop: bash sage cluster stop
  restart: bash sage cluster restart
  status: bash sage status
  deploy: bash sage cluster deploy
  add: for worker in {{ nodes }}; do bash sage cluster scale add "$worker"; done
  remove: for worker in {{ nodes }}; do bash sage cluster scale remove "$worker"; done
  start head: bash sage cluster head start
  stop head: bash sage cluster head stop
  restart head: bash sage cluster head restart
  start workers: bash sage cluster worker start   # always all of them
  stop workers: bash sage cluster worker stop
  restart workers: bash sage cluster worker restart
  list workers: bash sage list
  add to list: bash sage add-host {{ nodes }}
  run: bash sage run {{ nodes }} {{ port }} {{ command }} {{ seconds }}
  finish: bash sage coverage
