about: sage-cluster, the command line of this project
commands:
  start: sage-cluster --config {{ config }} start
  stop: sage-cluster --config {{ config }} stop
  restart: sage-cluster --config {{ config }} restart
  add: sage-cluster --config {{ config }} scale add {{ nodes }}
  remove: sage-cluster --config {{ config }} scale remove --yes {{ nodes }}
  start head: sage-cluster --config {{ config }} head start
  stop head: sage-cluster --config {{ config }} head stop
  restart head: sage-cluster --config {{ config }} head restart
  start workers: sage-cluster --config {{ config }} worker start {{ nodes }}
  stop workers: sage-cluster --config {{ config }} worker stop {{ nodes }}
  restart workers: sage-cluster --config {{ config }} worker restart {{ nodes }}
