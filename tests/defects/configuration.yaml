# The configuration file. Its suite needs no machine and takes seconds.
- name: a worker takes its neighbour along
  file: config/workers.py
  find: "if _place(entry) != worker.place] if value else value"
  put: "if _place(entry)[0] != worker.host] if value else value"
  harm: Of two workers behind one address, the removal of one loses both.
  caught_by: configuration / A Worker Keeps Its Name When Another One Of Its Host Leaves
  subtle: true
- name: port 70000 is a port
  file: config/values.py
  find: "ge=1, le=65535, description=EXPECTED_PORT)"
  put: "ge=1, description=EXPECTED_PORT)"
  harm: A misspelt port fails on the nodes, with a message that is no help.
  caught_by: configuration / Bad Files Are Refused With A Reason
- name: port 0 is a port
  file: config/values.py
  find: "ge=1, le=65535, description=EXPECTED_PORT)"
  put: "ge=0, le=65535, description=EXPECTED_PORT)"
  harm: Ray takes any port, and no worker finds it.
  caught_by: configuration / Bad Files Are Refused With A Reason
  subtle: true
- name: a worker may stand there twice
  file: config/workers.py
  find: "            raise ValueError(f\"each worker once, but {worker} is there twice: two on one host need names (name=host)\")"
  put: "            continue"
  harm: Two operations work on one node at once.
  caught_by: configuration / Bad Files Are Refused With A Reason
- name: the wrong list of workers counts
  file: config/schema.py
  find: "{\"ssh.workers\": self.ssh.workers} if self.ssh.workers else"
  put: "{\"ssh.workers\": self.ssh.workers} if not self.workers_ssh_hosts else"
  harm: The cluster starts on the machines of the list that was replaced.
  caught_by: configuration / Every Form Of The Worker List Loads
  subtle: true
- name: writers do not wait for each other
  file: state/writing.py
  find: "            holding.enter_context(lock.held(f\"write {target.name}\", timeout))"
  put: ""
  harm: Of two workers that are added at once, one is lost.
  caught_by: configuration / Writers At Once Lose Nothing
- name: the file gets another mode
  file: state/writing.py
  find: "    os.fchmod(descriptor, stat.S_IMODE(old.st_mode))"
  put: "    os.fchmod(descriptor, 0o666)"
  harm: After the first change by a program anybody may write the configuration.
  caught_by: configuration / A Worker Is Added In The Form That The File Uses
  subtle: true
- name: a new text form loses the port
  file: config/workers.py
  find: "{gap}{worker.login}{value[end:]}"
  put: "{gap}{worker.host}{value[end:]}"
  harm: A worker behind another port than 22 is looked for at 22.
  caught_by: configuration / A Worker Is Added In The Form That The File Uses
- name: the first file replaces the one that is there
  file: config_manager.py
  find: "            if os.path.lexists(target):\n                raise ConfigError(\"is there already\""
  put: "            if not target.parent:\n                raise ConfigError(\"is there already\""
  harm: A configuration that took a day is gone.
  caught_by: command-line / What Cannot Be Done Says Why
- name: a wrong value is written all the same
  file: config_manager.py
  find: "                check(self._path, new)\n                try:"
  put: "                try:"
  harm: One misspelt value, and no command works any more.
  caught_by: configuration / Wrong Settings Leave The File As It Was
- name: a key that is there twice is accepted, and the last one counts
  file: config/document.py
  find: "        _refuse_unusable_keys(where, node)\n        children"
  put: "        children"
  harm: "A second 'worker:' section further down silently replaces the first one: nodes start with other settings than the file seems to say."
  caught_by: configuration / Bad Files Are Refused With A Reason
- name: $SAGE_CONFIG goes before --config
  file: config_manager.py
  find: "config_path or os.environ.get(\"SAGE_CONFIG\") or _default_path()"
  put: "os.environ.get(\"SAGE_CONFIG\") or config_path or _default_path()"
  harm: "`sage-cluster --config other.yaml stop` stops the cluster that the environment names, not the one asked for."
  caught_by: configuration / Commands Do Right By Any File
- name: what an editor saved during an update is overwritten
  file: config_manager.py
  find: "replace_text(target, new.text, made_from=read)"
  put: "replace_text(target, new.text)"
  harm: "A worker joins while somebody saves the file in an editor: what was saved is gone, without a word."
  caught_by: configuration / An Editor Meanwhile Loses Nothing
  subtle: true
- name: config init writes the first file with the rights of the umask
  file: config_manager.py
  find: "            replace_text(target, text)\n"
  put: "            target.write_text(text, encoding=\"utf-8\")\n"
  harm: Every user of the machine reads the file, with the passwords that later stand in its env.
  caught_by: configuration / Commands Do Right By Any File
  subtle: true
- name: a worker is named otherwise when its namesake has been removed
  file: config_manager.py
  find: "        self._keep_names_without(worker)\n"
  put: ""
  harm: "After `scale remove box` the worker box:2222 is called box: the status calls it stopped or unknown, though it runs."
  caught_by: configuration / A Worker Keeps Its Name When Another One Of Its Host Leaves
  subtle: true
- name: misspelt keys are reported for the first worker of a list only
  file: config/check.py
  find: "enumerate(data):"
  put: "enumerate(data[:1]):"
  harm: "num_gpu: 4 at the second worker is ignored without a warning; the worker offers other resources than intended."
  caught_by: configuration / Commands Do Right By Any File
  subtle: true
- name: config set cannot correct 1 to true
  file: config/edit.py
  find: "    if type(one) is not type(other):\n        return False\n"
  put: ""
  harm: "The file has 'dashboard: 1' and cannot be used; `config set head.dashboard true` changes nothing, and the same error comes again."
  caught_by: configuration / Commands Do Right By Any File
  subtle: true
- name: the head of an imported SkyPilot pool is a worker too
  file: config/importers/skypilot.py
  find: "hosts[0], hosts[1:]"
  put: "dict(hosts[0]), hosts"
  harm: "The first machine runs a head and a worker: its CPUs are offered twice, and jobs overload it."
  caught_by: configuration / Commands Do Right By Any File
  subtle: true
- name: a label of all workers takes precedence over a worker's own
  file: config/node_settings.py
  find: "{**value, **found[key][0]}"
  put: "{**found[key][0], **value}"
  harm: "The one worker with 'zone: west' gets 'zone: east' like the others; tasks run in the wrong place. The same with env and resources."
  caught_by: configuration / Commands Do Right By Any File
  subtle: true
- name: an empty ssh.workers hides the workers of workers_ssh_hosts
  file: config/schema.py
  find: "{\"ssh.workers\": self.ssh.workers} if self.ssh.workers else"
  put: "{\"ssh.workers\": self.ssh.workers} if self.ssh.workers is not None else"
  harm: "A file with 'ssh: {workers: []}', as SAGE writes it, has no workers any more: start starts only the head, and calls it done."
  caught_by: configuration / Every Form Of The Worker List Loads
  subtle: true
- name: /tmp/ with its slash is accepted as Ray's directory
  file: config/values.py
  find: "\"/\" + posixpath.normpath(value).lstrip(\"/\")"
  put: "\"/\" + value.lstrip(\"/\")"
  harm: "With 'temp_dir: /tmp/' Ray's files lie among everybody's, and clearing after a stop concerns the whole of /tmp."
  caught_by: configuration / Wrong Settings Leave The File As It Was
  subtle: true
- name: a worker that is added to a list in one text loses its name
  file: config/workers.py
  find: "{gap}{worker.login}{value[end:]}"
  put: "{gap}{worker}{value[end:]}"
  harm: "After `scale add worker-3=localhost` the file names localhost:22: worker-3 runs and is unknown, another worker is called stopped."
  caught_by: configuration / A Worker Is Added In The Form That The File Uses
  subtle: true
- name: the configuration reference leaves out defaults that are false or empty
  file: config/reference.py
  find: "field.default is PydanticUndefined or field.default is None"
  put: "field.default is PydanticUndefined or not field.default"
  harm: "`sage-cluster config reference` no longer says that keep_workers is off unless it is set."
  caught_by: configuration / Commands Do Right By Any File
  subtle: true
# Only root can have files of somebody else, so root has to run the suite.
- name: root takes the configuration from its owner
  file: state/writing.py
  find: "    if (old.st_uid, old.st_gid) != (new.st_uid, new.st_gid):\n        os.fchown(descriptor, old.st_uid, old.st_gid)\n"
  put: ""
  harm: After one `sudo sage-cluster config set` the owner can no longer read his configuration.
  caught_by: configuration / A Worker Is Added In The Form That The File Uses
  subtle: true
- name: config check does not warn of a dashboard that is open to everyone
  file: config/check.py
  find: "if head.dashboard and not is_loopback(head.dashboard_host) and"
  put: "if head.dashboard and is_loopback(head.dashboard_host) and"
  harm: "Who lets the dashboard listen everywhere lets everyone run code on the cluster, and is not told."
  caught_by: configuration / Commands Do Right By Any File
- name: the last worker's removal brings in others
  file: config_manager.py
  find: "            if unread and \"workers\" in [key for holder, key in lists if not holder.get(key)]:"
  put: "            if unread and \"workers\" in [key for holder, key in lists if holder.get(key)]:"
  harm: "Where both lists have workers, those that did not count so far are all in the cluster at the next start."
  caught_by: configuration / A Worker Is Removed And Nothing Else
  subtle: true
- name: config import forgets who logs in, and with which key
  file: config/importers/ray_launcher.py
  find: 'draft.set("ssh", ours, auth.get(theirs),'
  put: 'draft.set("ssh", ours, None,'
  harm: The configuration made of a file of `ray up` reaches no node.
  caught_by: configuration / A Cluster File Of Ray Becomes A Configuration
- name: the workers of a group are in no cluster
  file: config/schema.py
  find: '        lists |= {f"worker_groups.{name}.hosts": group.hosts for name, group in self.worker_groups.items()}

    '
  put: ''
  harm: '`start` leaves out all workers below worker_groups, and says done.'
  caught_by: configuration / What Counts In A File Is Shown
- name: only the first error of a file is listed
  file: config/check.py
  find: for item in error.errors(include_url=False)]
  put: for item in error.errors(include_url=False)[:1]]
  harm: Ten typos take ten tries.
  caught_by: configuration / Bad Files Are Refused With A Reason
- name: a new worker loses its login name in a list of texts
  file: config/workers.py
  find: return [*entries, worker.login]
  put: return [*entries, str(worker)]
  harm: '`scale add admin@node7` works once; the next start logs in as another user.'
  caught_by: configuration / A Worker Is Added In The Form That The File Uses
  subtle: true
- name: an answer of the configuration can be changed by who asked
  file: config_manager.py
  find: return copy.deepcopy(value)
  put: return value
  harm: A program that sorts what get() gave it changes what all managers of the process read.
  caught_by: configuration / An Editor Meanwhile Loses Nothing
  subtle: true
- name: a file of Windows gets line ends of two kinds
  file: config/edit.py
  find: newline = "\r\n" if "\r\n" in text else "\n"
  put: newline = "\n"
  harm: An editor shows the whole file as one line, or git shows every line as changed.
  caught_by: configuration / A Worker Is Added In The Form That The File Uses
  subtle: true
- name: a worker that is in a group cannot be removed
  file: config_manager.py
  find: '*((g, "hosts") for g in groups if "hosts" in g),'
  put: '*((g, "hosts") for g in groups if "workers" in g),'
  harm: '`scale remove` stops it and says done; the next start brings it back.'
  caught_by: configuration / A Worker Is Removed And Nothing Else
  subtle: true
- name: where Ray is, is put together of two places
  file: config/node_settings.py
  find: WHERE_RAY_IS if WHERE_RAY_IS & found.keys() else frozenset()
  put: frozenset()
  harm: A group with a conda environment of its own gets the python_path of all workers too, and runs that.
  caught_by: configuration / What Counts In A File Is Shown
  subtle: true
- name: cluster.yaml of the newer SAGE counts before config.yaml
  file: config_manager.py
  find: ("~/.sage/config.yaml", "~/.sage/cluster.yaml")
  put: ("~/.sage/cluster.yaml", "~/.sage/config.yaml")
  harm: Without --config, stop ends the cluster of another file than the day before.
  caught_by: configuration / The File Is Found Where Users Have It
  subtle: true
- name: remote takes precedence over worker
  file: config/schema.py
  find: "(\"worker\", self.worker), (\"remote\", self.remote)"
  put: "(\"remote\", self.remote), (\"worker\", self.worker)"
  harm: Who sets worker.ray_command in a file of SAGE still gets the old Ray.
  caught_by: configuration / What Counts In A File Is Shown
  subtle: true
- name: the removal of the first worker leaves its comma
  file: config/workers.py
  find: "end = entries[1].start() if number == 0 and len(entries) > 1 else entry.end()"
  put: "end = entry.end()"
  harm: The list begins with a comma, which other programs that read the file refuse.
  caught_by: configuration / A Worker Is Removed And Nothing Else
  subtle: true
- name: a worker is added without the name that it runs by
  file: config_manager.py
  find: "new = unnamed if name in (None, usual) else unnamed.model_copy(update={\"name\": name})"
  put: "new = unnamed"
  harm: The status calls the new worker unknown, and one that there is not stopped.
  caught_by: configuration / A Worker Is Added In The Form That The File Uses
  subtle: true
- name: config import forgets how the workers start
  file: config/importers/ray_launcher.py
  find: ', "worker_start_ray_commands": "worker"}'
  put: "}"
  harm: The GPUs of the workers are not offered, and their conda environment is not used.
  caught_by: configuration / A Cluster File Of Ray Becomes A Configuration
- name: a saved configuration keeps what was taken out of it
  file: config_manager.py
  find: "            data.clear()\n"
  put: ""
  harm: "A program removes a section and saves: the section is still there."
  caught_by: configuration / A Value Is Set And Nothing Else
  subtle: true
- name: a value behind an alias is changed everywhere
  file: config_manager.py
  find: "            if same(new.data, wanted):\n                return new\n"
  put: "            return new\n"
  harm: "`config set worker.num_cpus 2` changes the head too, where both have one text."
  caught_by: configuration / What Counts In A File Is Shown
  subtle: true
- name: a number as a variable's value is refused
  file: config/values.py
  find: "Annotated[Text, _ANYTHING_AS_TEXT]"
  put: "Text"
  harm: "A file with `OMP_NUM_THREADS: 4`, which worked for years, cannot be used."
  caught_by: configuration / What Counts In A File Is Shown
  subtle: true
- name: a change within the same second is not noticed
  file: state/writing.py
  find: "(found.st_dev, found.st_ino, found.st_size, found.st_mtime_ns, found.st_ctime_ns)"
  put: "(found.st_dev, found.st_size, int(found.st_mtime))"
  harm: Right after a port was changed the old one is used.
  caught_by: configuration / A Value Is Set And Nothing Else
  subtle: true
- name: two workers on one machine share a directory
  file: config/schema.py
  find: "directory = f\"{directory.rstrip('/')}-{{name}}\""
  put: "directory = directory.rstrip(\"/\")"
  harm: The second one does not start, as the files of the first are there.
  caught_by: configuration / What Counts In A File Is Shown
- name: a port of the head may be one of those that Ray gives to its workers
  file: config/schema.py
  find: "if least and most and least <= port <= most:"
  put: "if least and most and port in (least, most):"
  harm: Now and then the head does not start, as a worker process has its port.
  caught_by: configuration / Further Bad Files Are Refused With A Reason
  subtle: true
- name: an amount may be configured twice
  file: config/values.py
  find: "if beside.get(key) not in (None, {})}"
  put: "if beside.get(key) in (None, {})}"
  harm: Which of the two counts is decided by Ray.
  caught_by: configuration / Further Bad Files Are Refused With A Reason
- name: two workers may have one name
  file: config/schema.py
  find: "if count > 1), None)"
  put: "if count > 2), None)"
  harm: Commands for one of them reach the other.
  caught_by: configuration / Bad Files Are Refused With A Reason
- name: of two workers on one machine the first is meant when none is named
  file: config/schema.py
  find: "        if len(found) > 1:"
  put: "        if len(found) > 2:"
  harm: Somebody removes a worker, and another one is gone.
  caught_by: configuration / No Worker Is Taken For Another
  subtle: true
- name: an error in a later worker names the first one's line
  file: config/document.py
  find: "        for index, item in enumerate(node.value):\n            yield (*path, index), item.start_mark.line + 1"
  put: "        for index, item in enumerate(node.value):\n            yield (*path, index), node.start_mark.line + 1"
  harm: The line that is to be corrected is another worker's, in a list of hundreds.
  caught_by: configuration / Further Bad Files Are Refused With A Reason
  subtle: true
- name: a worker on the head's machine has the head's directory
  file: config/schema.py
  find: "        on_heads_host = worker.host == self.head.host or (is_loopback(worker.host) and is_loopback(self.head.host))"
  put: "        on_heads_host = worker.host == self.head.host"
  harm: With the head at localhost, a worker at 127.0.0.1 and a temp_dir without {name}, both write into one directory.
  caught_by: configuration / What Counts In A File Is Shown
  subtle: true
- name: long names are cut to one
  file: config/workers.py
  find: "else f\"{zlib.crc32(name.encode()):08x}\""
  put: "else plain[:SHORT]"
  harm: Two workers on one machine whose long names begin alike share Ray's directory, and a stop of one hits both.
  caught_by: configuration / No Worker Is Taken For Another
  subtle: true
- name: only 0.0.0.0 counts as open
  file: config/check.py
  find: "not is_loopback(head.dashboard_host)"
  put: "head.dashboard_host == \"0.0.0.0\""
  harm: A dashboard without login on the machine's own address is open to the network, and "config check" is silent.
  caught_by: configuration / Commands Do Right By Any File
  subtle: true
- name: an imported machine loses its login name
  file: config/importers/skypilot.py
  find: "\"host\": host.get(\"ip\"), \"user\": host.get(\"user\"), \"key_path\""
  put: "\"host\": host.get(\"ip\"), \"key_path\""
  harm: The one machine of a SkyPilot pool with another user cannot be logged in to, and no comment says why.
  caught_by: configuration / What Counts In A File Is Shown
  subtle: true
- name: unknown host keys are accepted by default
  file: config/schema.py
  find: "accept-new\")] = \"strict\""
  put: "accept-new\")] = \"accept-new\""
  harm: Whoever answers first at a node's address is trusted from then on.
  caught_by: connection / First Contact Is Refused By Default
  subtle: true
