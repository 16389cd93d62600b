# One operation at a time, and what the journal says of it.
- name: no operation is refused
  file: operations/operations.py
  find: "                dead_holder = stack.enter_context(self._lock.hold_exclusively(operation, wait_seconds))"
  put: "                dead_holder = None"
  harm: Two people start and stop one cluster at once.
  caught_by: scaling / Scaling During Another Operation Requires The Wait Option
- name: the journal has no results
  file: operations/operations.py
  find: "            if is_outermost:\n"
  put: "            if not is_outermost:\n"
  harm: Afterwards it is unknown what an operation did.
  caught_by: lifecycle / Stopping A Stopped Cluster Succeeds
  subtle: true
- name: the journal ends an operation before its result
  file: operations/operations.py
  find: record("begin",
  put: record("end",
  harm: Reports show operations that end before they begin.
  caught_by: lifecycle / Stopping A Stopped Cluster Succeeds
  subtle: true
- name: every operation took no time
  file: operations/operations.py
  find: "elapsed=time.monotonic() - start_time"
  put: elapsed=0.0
  harm: Starts take longer each week, unnoticed.
  caught_by: lifecycle / The Head Starts And Stops Alone
  subtle: true
- name: the journal shows the oldest events
  file: operations/journal.py
  find: "    return lines[max(0, len(lines) - count) :]"
  put: "    return lines[:count]"
  harm: Who looks for what happened just now sees last year.
  caught_by: command-line / JSON Output Has The Expected Values
  subtle: true
- name: a configuration behind a link is another cluster
  file: state/paths.py
  find: "os.path.realpath(config_path)"
  put: "os.path.abspath(config_path)"
  harm: Two operators, one of whom uses a link to the file, work on the cluster at once; for one no supervisor runs.
  caught_by: command-line / Read-Only Commands Print The Expected Output
  subtle: true
- name: an operation raises where the head cannot be reached
  file: operations/operations.py
  find: "except (NodeError, SshError, DeploymentError) as error:"
  put: "except (NodeError, DeploymentError) as error:"
  harm: "`start_workers()` in a program of the user's ends it with a traceback, and the journal has no result."
  caught_by: command-line / Workers Keep Running When A Restart Cannot Reach The Head
- name: errors that belong to no node are lost
  file: operations/operations.py
  find: failures.append(OperationResult(label, error=str(error), error_kind=error.kind))
  put: pass
  harm: A restart that did nothing, as the head did not answer, and a start without its supervisor are called done.
  caught_by: command-line / Workers Keep Running When A Restart Cannot Reach The Head
  subtle: true
- name: what a killed writer left keeps the configuration from ever being changed
  file: state/writing.py
  find: "    try:\n        temp_path.unlink(missing_ok=True)\n        replace_file("
  put: "    try:\n        replace_file("
  harm: "After a power cut in the wrong moment every `config set`, start and stop fails with 'File exists'."
  caught_by: configuration / Removing A Worker Preserves The Rest Of The Config File
  subtle: true
- name: an operation of another machine does not count
  file: operations/operations.py
  find: "operation_lock, respect_remote_holders=True)"
  put: "operation_lock)"
  harm: Two login nodes with one home directory start and stop the same cluster at once.
  caught_by: configuration / Every Operation Supports The Wait Option
  subtle: true
- name: a token that a person wrote is refused for its end of line
  file: state/auth_token.py
  find: "token = file.read().strip()"
  put: "token = file.read()"
  harm: "'this is not an authentication token', though it was made as Ray's documentation says."
  caught_by: command-line / Token File With Insecure Permissions Is Refused
  subtle: true
- name: after its first operation a program may disturb others
  file: operations/operations.py
  find: "                self._owner_thread_ids.discard(thread_id)\n                # "
  put: "                # "
  harm: Its second operation takes no lock and leaves nothing in the journal.
  caught_by: lifecycle / Starting Twice Changes Nothing
  subtle: true
- name: the event after half a line of the journal is lost
  file: operations/journal.py
  find: "            line = line if ends_with_newline else b\"\\n\" + line\n"
  put: ""
  harm: After a crash the journal does not say what was done next.
  caught_by: recovery / Running The Stop Command Again Completes An Interrupted Stop
  subtle: true
- name: an operation that was killed goes on for ever when its pid is used again
  file: state/holder.py
  find: "is_local_holder(holder) and holder[\"start\"] == get_process_start_time(holder[\"pid\"])"
  put: "is_local_holder(holder) and get_process_start_time(holder[\"pid\"]) > 0"
  harm: The supervisor repairs nothing, since it takes another program for the operation of a person.
  caught_by: recovery / Running The Stop Command Again Completes An Interrupted Stop
  subtle: true
- name: a state file that was cut off blocks every command
  file: state/json_file.py
  find: "except (OSError, ValueError, RecursionError) as error:"
  put: "except OSError as error:"
  harm: After a full disk the cluster can be neither started nor stopped.
  caught_by: configuration / Disruptive Commands Ask For Confirmation
- name: SSH settings are read once
  file: coordination/coordinator.py
  find: 'lambda: config.load().ssh'
  put: 'lambda ssh=config.load().ssh: ssh'
  harm: Who corrects ssh.user or ssh.key_path while a supervisor or a manager runs sees it fail on with the old value.
  caught_by: connection / Login Needs Only One Of The Server's Host Keys In Known Hosts
  subtle: true
- name: a supervisor does not notice that its lock was removed
  file: state/lock.py
  find: "return _is_same_file(descriptor, self.path)"
  put: "return True"
  harm: After someone tidied up the hidden files beside the configuration, two supervisors repair the same nodes.
  caught_by: recovery / Suspended Or Killed Supervisor Raises No False Alarm
  subtle: true
- name: a saved configuration loses its mode and owner
  file: state/writing.py
  find: keep_owner_and_mode=not private
  put: keep_owner_and_mode=private
  harm: After one 'config set' or 'worker add' the colleagues who share the cluster cannot read its configuration.
  caught_by: configuration / Adding A Worker Preserves The List Format
  subtle: true
