# The configuration file. Its suite needs no machine and takes seconds.
- name: a worker takes its neighbour along
  file: config/workers.py
  find: "if _parse_worker_identity(entry) != worker.place]"
  put: "if _parse_worker_identity(entry)[0] != worker.host]"
  harm: Of two workers behind one address, the removal of one loses both.
  caught_by: configuration / Removing A Worker Does Not Rename Other Workers On The Same Host
  subtle: true
- name: port 0 is a port
  file: config/values.py
  find: "ge=1, le=65535, description=VALID_PORT_DESCRIPTION)"
  put: "ge=0, le=65535, description=VALID_PORT_DESCRIPTION)"
  harm: Ray takes any port, and no worker finds it.
  caught_by: configuration / Invalid Config Files Are Refused With A Reason
  subtle: true
- name: the wrong list of workers counts
  file: config/schema.py
  find: "{\"ssh.workers\": self.ssh.workers} if self.ssh.workers else"
  put: "{\"ssh.workers\": self.ssh.workers} if not self.workers_ssh_hosts else"
  harm: The cluster starts on the machines of the list that was replaced.
  caught_by: configuration / All Worker List Formats Are Accepted
  subtle: true
- name: writers do not wait for each other
  file: state/writing.py
  find: "            stack.enter_context(lock.hold_exclusively(f\"write {resolved_path.name}\", timeout))"
  put: ""
  harm: Of two workers that are added at once, one is lost.
  caught_by: configuration / Parallel Config Changes Are All Saved
- name: the first file replaces the one that is there
  file: config_manager.py
  find: "            if os.path.lexists(locked_path) and not (locked_path.is_file() and locked_path.stat().st_size == 0):\n                raise ConfigError(\"is there already\""
  put: "            if not locked_path.parent:\n                raise ConfigError(\"is there already\""
  harm: A configuration that took a day is gone.
  caught_by: command-line / Failing Commands Explain The Error
- name: a wrong value is written all the same
  file: config_manager.py
  find: "                self._validate_edited_document(old_document, new_document)\n                try:"
  put: "                try:"
  harm: One misspelt value, and no command works any more.
  caught_by: configuration / Invalid Settings Leave The File Unchanged
- name: $SAGE_CONFIG goes before --config
  file: config_manager.py
  find: "config_path or os.environ.get(\"SAGE_CONFIG\") or find_default_path()"
  put: "os.environ.get(\"SAGE_CONFIG\") or config_path or find_default_path()"
  harm: "`sage-cluster --config other.yaml stop` stops the cluster that the environment names, not the one asked for."
  caught_by: configuration / Commands Handle Unusual Configuration Files
- name: what an editor saved during an update is overwritten
  file: config_manager.py
  find: "write_text_atomically(locked_path, new_document.text, expected_file_version=file_version)"
  put: "write_text_atomically(locked_path, new_document.text)"
  harm: "A worker joins while somebody saves the file in an editor: what was saved is gone, without a word."
  caught_by: configuration / Concurrent Edit In A Text Editor Is Not Lost
  subtle: true
- name: a worker is named otherwise when its namesake has been removed
  file: config_manager.py
  find: "        self._pin_worker_names_before_removal(worker)\n"
  put: ""
  harm: "After `scale remove box` the worker box:2222 is called box: the status calls it stopped or unknown, though it runs."
  caught_by: configuration / Removing A Worker Does Not Rename Other Workers On The Same Host
  subtle: true
- name: an empty ssh.workers hides the workers of workers_ssh_hosts
  file: config/schema.py
  find: "{\"ssh.workers\": self.ssh.workers} if self.ssh.workers else"
  put: "{\"ssh.workers\": self.ssh.workers} if self.ssh.workers is not None else"
  harm: "A file with 'ssh: {workers: []}', as SAGE writes it, has no workers any more: start starts only the head, and calls it done."
  caught_by: configuration / All Worker List Formats Are Accepted
  subtle: true
- name: /tmp/ with its slash is accepted as Ray's directory
  file: config/values.py
  find: "\"/\" + posixpath.normpath(value).lstrip(\"/\")"
  put: "\"/\" + value.lstrip(\"/\")"
  harm: "With 'temp_dir: /tmp/' Ray's files lie among everybody's, and clearing after a stop concerns the whole of /tmp."
  caught_by: configuration / Invalid Settings Leave The File Unchanged
  subtle: true
- name: the last worker's removal brings in others
  file: config_manager.py
  find: "            if top_level_worker_list and \"workers\" in [key for section, key in list_locations if not section.get(key)]:"
  put: "            if top_level_worker_list and \"workers\" in [key for section, key in list_locations if section.get(key)]:"
  harm: "Where both lists have workers, those that did not count so far are all in the cluster at the next start."
  caught_by: configuration / Removing A Worker Preserves The Rest Of The Config File
  subtle: true
- name: config import forgets who logs in, and with which key
  file: config/importers/ray_launcher.py
  find: "draft.set(\"ssh\", ssh_setting, auth_section.get(auth_key),"
  put: "draft.set(\"ssh\", ssh_setting, None,"
  harm: The configuration made of a file of `ray up` reaches no node.
  caught_by: configuration / Ray Cluster Launcher YAML Is Imported
- name: a new worker loses its login name in a list of texts
  file: config/workers.py
  find: return [*entries, worker.login]
  put: return [*entries, str(worker)]
  harm: '`scale add admin@node7` works once; the next start logs in as another user.'
  caught_by: configuration / Adding A Worker Preserves The List Format
  subtle: true
- name: an answer of the configuration can be changed by who asked
  file: config_manager.py
  find: return copy.deepcopy(value)
  put: return value
  harm: A program that sorts what get() gave it changes what all managers of the process read.
  caught_by: configuration / Concurrent Edit In A Text Editor Is Not Lost
  subtle: true
- name: cluster.yaml of the newer SAGE counts before config.yaml
  file: config/locations.py
  find: ("~/.sage/config.yaml", "~/.sage/cluster.yaml")
  put: ("~/.sage/cluster.yaml", "~/.sage/config.yaml")
  harm: Without --config, stop ends the cluster of another file than the day before.
  caught_by: configuration / Configuration File Is Found In The Usual Locations
  subtle: true
- name: config import forgets how the workers start
  file: config/importers/ray_launcher.py
  find: ', "worker_start_ray_commands": "worker"}'
  put: "}"
  harm: The GPUs of the workers are not offered, and their conda environment is not used.
  caught_by: configuration / Ray Cluster Launcher YAML Is Imported
- name: a saved configuration keeps what was taken out of it
  file: config_manager.py
  find: "            data.clear()\n"
  put: ""
  harm: "A program removes a section and saves: the section is still there."
  caught_by: configuration / Changing One Setting Preserves The Rest Of The Config File
  subtle: true
- name: a value behind an alias is changed everywhere
  file: config_manager.py
  find: "            if are_strictly_equal(new_document.data, new_data):\n                return new_document\n"
  put: "            return new_document\n"
  harm: "`config set worker.num_cpus 2` changes the head too, where both have one text."
  caught_by: configuration / Commands Show The Effective Settings
  subtle: true
- name: a change within the same second is not noticed
  file: state/writing.py
  find: "(file_stat.st_dev, file_stat.st_ino, file_stat.st_size, file_stat.st_mtime_ns, file_stat.st_ctime_ns)"
  put: "(file_stat.st_dev, file_stat.st_size, int(file_stat.st_mtime))"
  harm: Right after a port was changed the old one is used.
  caught_by: configuration / Changing One Setting Preserves The Rest Of The Config File
  subtle: true
- name: a port of the head may be one of those that Ray gives to its workers
  file: config/schema.py
  find: "if min_port and max_port and min_port <= port <= max_port:"
  put: "if min_port and max_port and port in (min_port, max_port):"
  harm: Now and then the head does not start, as a worker process has its port.
  caught_by: configuration / Invalid Ports, Hosts And Options Are Refused With A Reason
  subtle: true
- name: of two workers on one machine the first is meant when none is named
  file: config/schema.py
  find: "        if len(matching_workers) > 1:"
  put: "        if len(matching_workers) > 2:"
  harm: Somebody removes a worker, and another one is gone.
  caught_by: configuration / Ambiguous Or Duplicate Worker Names Are Refused
  subtle: true
- name: an error in a later worker names the first one's line
  file: config/document.py
  find: "        for index, item in enumerate(node.value):\n            yield (*key_path, index), item.start_mark.line + 1"
  put: "        for index, item in enumerate(node.value):\n            yield (*key_path, index), node.start_mark.line + 1"
  harm: The line that is to be corrected is another worker's, in a list of hundreds.
  caught_by: configuration / Invalid Ports, Hosts And Options Are Refused With A Reason
  subtle: true
- name: a worker on the head's machine has the head's directory
  file: config/schema.py
  find: "        is_on_head_host = worker.host == self.head.host or (is_loopback(worker.host) and is_loopback(self.head.host))"
  put: "        is_on_head_host = worker.host == self.head.host"
  harm: With the head at localhost, a worker at 127.0.0.1 and a temp_dir without {name}, both write into one directory.
  caught_by: configuration / Commands Show The Effective Settings
  subtle: true
- name: long names are cut to one
  file: config/workers.py
  find: "else f\"{zlib.crc32(name.encode()):08x}\""
  put: "else safe_name[:MAX_NODE_NAME_LENGTH_IN_PATH]"
  harm: Two workers on one machine whose long names begin alike share Ray's directory, and a stop of one hits both.
  caught_by: configuration / Ambiguous Or Duplicate Worker Names Are Refused
  subtle: true
- name: only 0.0.0.0 counts as open
  file: config/check.py
  find: "not is_loopback(head.dashboard_host)"
  put: "head.dashboard_host == \"0.0.0.0\""
  harm: A dashboard without login on the machine's own address is open to the network, and "config check" is silent.
  caught_by: configuration / Commands Handle Unusual Configuration Files
  subtle: true
- name: unknown host keys are accepted by default
  file: config/schema.py
  find: "accept-new\")] = \"strict\""
  put: "accept-new\")] = \"accept-new\""
  harm: Whoever answers first at a node's address is trusted from then on.
  caught_by: connection / Unknown Host Key Is Refused By Default
  subtle: true
