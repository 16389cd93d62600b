# One operation at a time, and what the journal says of it.
- name: no operation is refused
  file: operations/operations.py
  find: "                interrupted = holding.enter_context(self._lock.held(operation, wait))"
  put: "                interrupted = None"
  harm: Two people start and stop one cluster at once.
  caught_by: scaling / Scaling Waits For Nobody Unless It Is Told To
- name: the journal has no results
  file: operations/operations.py
  find: "            if is_whole:\n                self.journal.record(\"result\", **result.to_dict())"
  put: "            if not is_whole:\n                self.journal.record(\"result\", **result.to_dict())"
  harm: Afterwards it is unknown what an operation did.
  caught_by: lifecycle / Stopping Twice Is No Error
  subtle: true
- name: the journal ends an operation before its result
  file: operations/operations.py
  find: "                self.journal.record(\"begin\", operation=operation)"
  put: "                self.journal.record(\"end\", operation=operation)"
  harm: Reports show operations that end before they begin.
  caught_by: lifecycle / Stopping Twice Is No Error
  subtle: true
- name: every operation took no time
  file: operations/operations.py
  find: "OperationResult(operation, tuple(nodes), time.monotonic() - began, "
  put: "OperationResult(operation, tuple(nodes), began - began, "
  harm: Starts take longer each week, unnoticed.
  caught_by: lifecycle / The Head Starts And Stops Alone
  subtle: true
- name: errors of the whole are swallowed
  file: operations/operations.py
  find: "                errors.append(str(error))"
  put: "                pass"
  harm: An operation that did nothing ends well.
  caught_by: command-line / A Cluster That Does Not Run Says So
- name: an interrupted operation is not reported
  file: operations/operations.py
  find: "                if interrupted:"
  put: "                if interrupted is False:"
  harm: The gap in the journal has no reason.
  caught_by: recovery / A New Controller Carries On With A Stop
  subtle: true
- name: the journal shows the oldest events
  file: operations/journal.py
  find: "    return lines[max(0, len(lines) - count) :]"
  put: "    return lines[:count]"
  harm: Who looks for what happened just now sees last year.
  caught_by: command-line / Programs Read The Answers
  subtle: true
- name: what was begun leaves a file
  file: state/writing.py
  find: "        fresh.replace(target)"
  put: "        target.write_bytes(fresh.read_bytes())"
  harm: A reader finds half a configuration, and copies of it lie about.
  caught_by: command-line / Operations Touch What They Name
  subtle: true
- name: after a start of one worker the supervisor looks after that one alone
  file: operations/membership.py
  find: "{**starts, **wanted}"
  put: "wanted"
  harm: Nodes that were started earlier are never repaired again, the head among them.
  caught_by: lifecycle / Cluster Starts From Nothing
- name: who waits for another operation is not told for which
  file: context.py
  find: "Operations(config.path, report)"
  put: "Operations(config.path)"
  harm: "`--wait 600` looks as if it hung: nothing says that another operation runs, and whose."
  caught_by: scaling / Scaling Waits For Nobody Unless It Is Told To
  subtle: true
- name: an operator's command does not wait until a repair has given way
  file: operations/operations.py
  find: "wait = max(wait, GIVE_WAY_SECONDS)"
  put: "wait = max(wait, 0.0)"
  harm: Whenever the supervisor repairs something, the operator's command is refused because the cluster is busy.
  caught_by: recovery / A Person Goes Before A Repair
  subtle: true
# The suite's setup fails already: the supervisor believes that the start still goes on.
- name: an operation that has ended is still named in the lock
  file: state/lock.py
  find: "                self._held = None\n                self._write(descriptor, b\"\")"
  put: "                self._held = None"
  harm: Every status warns that the last operation did not end, and says to start again.
  caught_by: field / Login Scripts Do No Harm
- name: a configuration behind a link is another cluster
  file: state/paths.py
  find: "os.path.realpath(config_path)"
  put: "os.path.abspath(config_path)"
  harm: Two operators, one of whom uses a link to the file, work on the cluster at once; for one no supervisor runs.
  caught_by: command-line / Questions Are Answered
  subtle: true
- name: everybody can read what lies beside the configuration
  file: state/lock.py
  find: "FILE_MODE = 0o600"
  put: "FILE_MODE = 0o644"
  harm: "New configurations, the journal with every remote command, and Ray's token are open to all users of the controller."
  caught_by: configuration / Commands Do Right By Any File
- name: each node gets an authentication token of its own
  file: state/auth_token.py
  find: "        if not token:\n            token = known"
  put: "        if token or not token:\n            token = known"
  harm: "With cluster.auth_token_path no worker can join its head."
  caught_by: field / Another User's Ray Is Left Alone
- name: an operation raises where the head cannot be reached
  file: operations/operations.py
  find: "except (NodeError, SshError, DeploymentError) as error:"
  put: "except (NodeError, DeploymentError) as error:"
  harm: "`start_workers()` in a program of the user's ends it with a traceback, and the journal has no result."
  caught_by: command-line / A Cluster Whose Head Does Not Answer Is Left Alone
- name: the status does not say that an operation was interrupted
  file: state/lock.py
  find: "return holder if holder and not self._counts(holder) else None"
  put: "return holder if holder and self._counts(holder) else None"
  harm: "After a controller died in the middle of a stop nobody learns that it has to be done again."
  caught_by: recovery / A New Controller Carries On With A Stop
- name: two threads of one program operate at once
  file: operations/operations.py
  find: "        if thread in self._owners:\n"
  put: "        if self._owners:\n"
  harm: "A program that starts and stops from two threads has both done at the same time."
  caught_by: configuration / Every Operation Waits When It Is Told To
  subtle: true
- name: errors that belong to no node are lost
  file: operations/operations.py
  find: "                    errors += [part.error] if isinstance(part, OperationResult) and part.error else []\n"
  put: ""
  harm: "A restart that did nothing, as the head did not answer, and a start without its supervisor are called done."
  caught_by: command-line / A Cluster Whose Head Does Not Answer Is Left Alone
  subtle: true
- name: what a killed writer left keeps the configuration from ever being changed
  file: state/writing.py
  find: "    try:\n        fresh.unlink(missing_ok=True)\n        flags"
  put: "    try:\n        flags"
  harm: "After a power cut in the wrong moment every `config set`, start and stop fails with 'File exists'."
  caught_by: configuration / A Worker Is Removed And Nothing Else
  subtle: true
- name: a link to the configuration is replaced by a file
  file: state/writing.py
  find: "        yield target\n"
  put: "        yield path\n"
  harm: "Who keeps the file in a repository and links to it changes a copy from then on."
  caught_by: configuration / Commands Do Right By Any File
  subtle: true
- name: the older half of the journal is not read
  file: operations/journal.py
  find: "for path in (self.path, self._older, *self._former):"
  put: "for path in (self.path,):"
  harm: From one moment to the next the status has no incidents, and the journal no past.
  caught_by: configuration / Commands Do Right By Any File
  subtle: true
- name: an operation of another machine does not count
  file: operations/operations.py
  find: "operation_lock, believes_other_hosts=True)"
  put: "operation_lock)"
  harm: Two login nodes with one home directory start and stop the same cluster at once.
  caught_by: configuration / Every Operation Waits When It Is Told To
  subtle: true
- name: a token that a person wrote is refused for its end of line
  file: state/auth_token.py
  find: "token = file.read().strip()"
  put: "token = file.read()"
  harm: "'this is not an authentication token', though it was made as Ray's documentation says."
  caught_by: command-line / A Token That Others Can Read Is Refused
  subtle: true
- name: after its first operation a program may disturb others
  file: operations/operations.py
  find: "                self._owners.discard(thread)\n                # Before"
  put: "                # Before"
  harm: Its second operation takes no lock and leaves nothing in the journal.
  caught_by: lifecycle / Starting Twice Changes Nothing
  subtle: true
- name: a second start by a person is not noted
  file: operations/membership.py
  find: "{**starts, **wanted}"
  put: "{**wanted, **starts}"
  harm: A node that was given up stays without repairs though a person has started it again.
  caught_by: recovery / A Worker That Fails Again Soon Is Left To A Person
  subtle: true
- name: the event after half a line of the journal is lost
  file: operations/journal.py
  find: "            line = line if whole else b\"\\n\" + line\n"
  put: ""
  harm: After a crash the journal does not say what was done next.
  caught_by: recovery / A New Controller Carries On With A Stop
  subtle: true
- name: an operation that was killed goes on for ever when its pid is used again
  file: state/holder.py
  find: "is_here(holder) and holder[\"start\"] == start_of(holder[\"pid\"])"
  put: "is_here(holder) and start_of(holder[\"pid\"]) > 0"
  harm: The supervisor repairs nothing, since it takes another program for the operation of a person.
  caught_by: recovery / A New Controller Carries On With A Stop
  subtle: true
- name: a state file that was cut off blocks every command
  file: state/json_file.py
  find: "except (OSError, ValueError, RecursionError) as error:"
  put: "except OSError as error:"
  harm: After a full disk the cluster can be neither started nor stopped.
  caught_by: configuration / A Person At A Terminal Is Asked First
- name: of two errors of an operation only the later one is reported
  file: operations/operations.py
  find: "errors += [part.error] if isinstance(part, OperationResult) and part.error else []"
  put: "errors = [part.error] if isinstance(part, OperationResult) and part.error else errors"
  harm: 'Who mends what the error says runs into the next one, of which nothing was said.'
  caught_by: status / A Dead Dashboard Keeps No Worker Out
  subtle: true
- name: a short time to wait for others replaces the patience with a repair
  file: operations/operations.py
  find: "wait = max(wait, GIVE_WAY_SECONDS)"
  put: "wait = wait or GIVE_WAY_SECONDS"
  harm: '`stop --wait 1` fails while the supervisor repairs a node, and `stop` alone does not.'
  caught_by: recovery / A Person Goes Before A Repair
  subtle: true
- name: once the journal has become large, its newest events come first
  file: operations/journal.py
  find: "lines = _last_lines(file, count - len(lines)) + lines"
  put: "lines += _last_lines(file, count - len(lines))"
  harm: Incidents that are over are shown as new ones.
  caught_by: configuration / Commands Do Right By Any File
  subtle: true
- name: SSH settings are read once
  file: context.py
  find: "    return SshPool(lambda: config.load().ssh)"
  put: "    return SshPool(lambda ssh=config.load().ssh: ssh)"
  harm: Who corrects ssh.user or ssh.key_path while a supervisor or a manager runs sees it fail on with the old value.
  caught_by: connection / A Node Is Known By One Of Its Keys
  subtle: true
- name: a supervisor does not notice that its lock was removed
  file: state/lock.py
  find: "return _is_at(descriptor, self.path)"
  put: "return True"
  harm: After someone tidied up the hidden files beside the configuration, two supervisors repair the same nodes.
  caught_by: recovery / The Supervisor's Own Trouble Is No Node's
  subtle: true
- name: config.yaml and config.yml beside it share their journal and states
  file: state/paths.py
  find: "config.stem if config.suffix == \".yaml\" else f\".{config.name}\""
  put: "config.stem"
  harm: The status and the history of one cluster show the failures of the other.
  caught_by: configuration / Commands Do Right By Any File
  subtle: true
- name: a saved configuration loses its mode and owner
  file: state/writing.py
  find: "            if not private:"
  put: "            if private:"
  harm: After one 'config set' or 'worker add' the colleagues who share the cluster cannot read its configuration.
  caught_by: configuration / A Worker Is Added In The Form That The File Uses
  subtle: true
- name: an operator's operation is told to give way
  file: operations/operations.py
  find: "if not holder or not holder[\"operation\"].startswith(REPAIR) or holder[\"pid\"] == os.getpid():"
  put: "if not holder or holder[\"pid\"] == os.getpid():"
  harm: A second command kills the one that is running, which leaves a half-started cluster.
  caught_by: scaling / Scaling Waits For Nobody Unless It Is Told To
