# Connections to nodes, and commands over them. Their suite needs no Ray and takes seconds.
- name: host keys are not checked
  file: ssh/handshake.py
  find: "        known_hosts.check(host, port, shown, accept_new=settings.host_keys == \"accept-new\")"
  put: ""
  harm: Any machine that answers at the node's address gets the login.
  caught_by: connection / Changed Host Key Is Refused
- name: every first contact is trusted
  file: ssh/handshake.py
  find: "accept_new=settings.host_keys == \"accept-new\")"
  put: "accept_new=True)"
  harm: An unknown machine is trusted, against the configuration.
  caught_by: connection / Each Problem Has Its Own Error
  subtle: true
- name: a changed host key is taken for a new one
  file: ssh/host_keys.py
  find: "status = _Status.OK if entry.blob == key.blob else _Status.CHANGED"
  put: "status = _Status.OK if entry.blob == key.blob else _Status.NEW"
  harm: An attack looks like a first contact.
  caught_by: connection / Changed Host Key Is Refused
  subtle: true
- name: a first contact is not recorded
  file: ssh/host_keys.py
  find: "        self._record(name, key)"
  put: ""
  harm: With accept-new every contact is a first one, and any key will do.
  caught_by: connection / First Contact Is Kept Where It Is Allowed
  subtle: true
- name: a refused connection is a timeout
  file: ssh/handshake.py
  find: "    except ConnectionRefusedError as error:"
  put: "    except ZeroDivisionError as error:"
  harm: The advice is to look at the network, when sshd is to be started.
  caught_by: connection / Each Problem Has Its Own Error
- name: an unknown name is a lost connection
  file: ssh/handshake.py
  find: "    except socket.gaierror as error:\n        raise UnknownHostError("
  put: "    except socket.gaierror as error:\n        raise ConnectionLostError("
  harm: A misspelt name is tried again and again.
  caught_by: connection / Each Problem Has Its Own Error
- name: no route is a lost connection
  file: ssh/handshake.py
  find: "        if error.errno in UNREACHABLE:"
  put: "        if error.errno in ():"
  harm: What a node without a cable is called depends on the moment.
  caught_by: connection / Each Problem Has Its Own Error
  subtle: true
- name: commands of the configured user run as the caller
  file: ssh/client_config.py
  find: "    user = settings.user if \"user\" in explicit else options.get(\"user\", settings.user)"
  put: "    user = options.get(\"user\", \"sage\")"
  harm: The login of the configuration is not used.
  caught_by: connection / Each Problem Has Its Own Error
- name: a command that is late runs on
  file: ssh/connection.py
  find: "        bounded = (\"timeout\", \"--kill-after=2\", f\"{timeout:g}\", *argv)"
  put: "        bounded = tuple(argv)"
  harm: Each deadline leaves a process on the node.
  caught_by: connection / A Command Ends At Its Deadline
- name: words are torn apart by the shell
  file: ssh/connection.py
  find: "channel.exec_command(shlex.join(bounded).encode())"
  put: "channel.exec_command(\" \".join(bounded).encode())"
  harm: A value of the configuration can run any command on the node.
  caught_by: connection / Commands Give Their Status And Output
- name: a command whose connection broke runs twice
  file: ssh/pool.py
  find: "        except StaleConnectionError:"
  put: "        except ConnectionLostError:"
  harm: What must be done once, a start or a payment, is done twice.
  caught_by: connection / A Command Whose Connection Broke Ran Once
  subtle: true
- name: long output is cut
  file: ssh/connection.py
  find: "OUTPUT_BYTES = 10_000_000"
  put: "OUTPUT_BYTES = 1_000_000"
  harm: The end of a log, which says what happened, is missing.
  caught_by: connection / Output Arrives Whole
- name: errors are lost
  file: ssh/connection.py
  find: "            self._keep(\"stderr\", self._channel.recv_stderr(65536))"
  put: "            self._channel.recv_stderr(65536)"
  harm: A command that fails does not say why.
  caught_by: connection / Output Arrives Whole
- name: one command at a time
  file: ssh/connection.py
  find: "SESSIONS_PER_CONNECTION = 8 "
  put: "SESSIONS_PER_CONNECTION = 1 "
  harm: The supervisor's watch keeps every other command from its node.
  caught_by: connection / Many Commands Run At Once
- name: who is refused a session breaks the connection of all
  file: ssh/connection.py
  find: "                if was_alone and alone:\n"
  put: "                if not was_alone:\n"
  harm: On a busy day commands fail for no reason that anybody sees.
  caught_by: connection / Many Commands Run At Once
  subtle: true
- name: a dead connection is kept
  file: ssh/pool.py
  find: "            if known and known.is_open:"
  put: "            if known:"
  harm: A node that was away for a moment is unreachable until the controller is started anew.
  caught_by: field / Any Login Shell Will Do
- name: the port of SSH is 22
  file: ssh/handshake.py
  find: "    route = route_to(target.host, target.port, settings)"
  put: "    route = route_to(target.host, SSH_PORT, settings)"
  harm: Nodes behind another port are not reached, or another machine is.
  caught_by: connection / Each Problem Has Its Own Error
  subtle: true
- name: the end of a long output is lost
  file: ssh/connection.py
  find: "                while self._take() and time.monotonic() < self._deadline:\n                    pass\n"
  put: ""
  harm: "`sage-cluster logs -n 5000` fails with 'no answer', as does now and then any command."
  caught_by: connection / Output Arrives Whole
  subtle: true
- name: with accept-new a changed host key is accepted too
  file: ssh/host_keys.py
  find: "if status is _Status.CHANGED:\n            was"
  put: "if status is _Status.CHANGED and not accept_new:\n            was"
  harm: Another machine at a node's address gets the commands and Ray's token without a word.
  caught_by: connection / Changed Host Key Is Refused
- name: a key is not tried without its certificate
  file: ssh/identities.py
  find: "            key.public_blob = None\n    yield key"
  put: "            return\n    yield key"
  harm: Once the certificate beside the key has expired nobody gets in, though the key itself is accepted.
  caught_by: connection / Commands Give Their Status And Output
  subtle: true
- name: no command may take longer than ssh.command_timeout
  file: ssh/pool.py
  find: "limit = self._settings().command_timeout if timeout is None else timeout"
  put: "limit = min(timeout or float(\"inf\"), self._settings().command_timeout)"
  harm: A slow node does not start although cluster.start_timeout allows it; `logs --follow` ends after a minute.
  caught_by: lifecycle / Cluster Starts From Nothing
  subtle: true
- name: control characters of nodes reach the terminal
  file: ssh/text.py
  find: "CONTROL = {\"Cc\", \"Cf\", \"Cs\", \"Zl\", \"Zp\"}"
  put: "CONTROL = {\"Cf\", \"Cs\", \"Zl\", \"Zp\"}"
  harm: What a hostile or broken node writes recolours, clears or retitles the terminal, and hides the error.
  caught_by: connection / A Command Ends At Its Deadline
- name: a full packet of SSH is too long
  file: ssh/transport.py
  find: "PACKET_BYTES = 256 * 1024"
  put: "PACKET_BYTES = 32 * 1024"
  harm: Long logs and the answers of large clusters break the connection; short ones never do.
  caught_by: connection / Output Arrives Whole
  subtle: true
- name: a long-lived manager does not see that a host key was corrected
  file: ssh/host_keys.py
  find: "_index(path, (file.st_ino, file.st_size, file.st_mtime_ns, file.st_ctime_ns))"
  put: "_index(path, (file.st_ino,))"
  harm: "After a machine was reinstalled the supervisor refuses it until it is started anew; accept-new writes the same key again and again."
  caught_by: connection / First Contact Is Kept Where It Is Allowed
  subtle: true
- name: a new host key is written behind the last one, in its line
  file: ssh/host_keys.py
  find: "                if file.tell() and not self.own.read_bytes().endswith(b\"\\n\"):\n                    file.write(\"\\n\")\n"
  put: ""
  harm: "Where an editor saved the file without a last line end, two hosts are unknown afterwards."
  caught_by: connection / First Contact Is Kept Where It Is Allowed
  subtle: true
- name: a connection on which nothing is said is not looked after
  file: ssh/handshake.py
  find: "        transport.set_keepalive(KEEPALIVE_SECONDS)\n"
  put: ""
  harm: "When a node loses its power during a start, the operation waits for minutes before it says so."
  caught_by: recovery / A Node That Dies While It Is Added Can Be Added Again
  subtle: true
- name: an SSH server that is busy for a moment is not tried again
  file: ssh/pool.py
  find: "retry=retry_if_exception_type(ConnectionLostError),"
  put: "retry=retry_if_exception_type(StaleConnectionError),"
  harm: "Where several people log in at once (MaxStartups) nodes fail to start now and then."
  caught_by: connection / A Server That Is Busy For A Moment Is Tried Again
  subtle: true
- name: a node's own key is ignored
  file: ssh/target.py
  find: "own = {\"user\": target.user, \"key_path\": target.key_path}"
  put: "own = {\"user\": target.user}"
  harm: "A worker that has another key than the rest cannot be reached, though the configuration names it."
  caught_by: connection / Each Problem Has Its Own Error
  subtle: true
- name: a command waits for what it left in the background
  file: ssh/connection.py
  find: "                if now >= ended_at + TRAILING_SECONDS:\n                    return True\n"
  put: ""
  harm: "`run_command(\"nohup service &\")` is called a failure after a minute, though it worked at once."
  caught_by: connection / Commands Give Their Status And Output
  subtle: true
- name: a node that failed once is never tried again
  file: ssh/pool.py
  find: "if shared := contact.error_since(called_at):"
  put: "if shared := contact.error:"
  harm: "After a power cut a node stays lost until the supervisor, or the user's program, is started anew."
  caught_by: recovery / A Worker Without Power During The Start Is Named
  subtle: true
- name: a command that ends with status 124 is called late
  file: ssh/connection.py
  find: " and elapsed >= timeout and self.is_open"
  put: " and self.is_open"
  harm: A script that uses timeout(1) itself, or is killed for its memory (137), is reported as a slow node.
  caught_by: connection / Commands Give Their Status And Output
  subtle: true
- name: the keys of the SSH agent are tried in the agent's order
  file: ssh/identities.py
  find: "sorted(self._agent.keys(self._where), key=lambda key: key.blob not in wanted)"
  put: "self._agent.keys(self._where)"
  harm: Who has many keys in the agent is refused by each node, while `ssh` gets in.
  caught_by: connection / What Works With Ssh Works Here
  subtle: true
- name: a jump host of ~/.ssh/config is ignored
  file: ssh/client_config.py
  find: "proxy=_proxy(options, tokens),"
  put: "proxy=options.get(\"proxycommand\", \"\").removeprefix(\"none\"),"
  harm: Nodes behind a gateway are not reached, while `ssh` reaches them.
  caught_by: connection / What Works With Ssh Works Here
- name: HostKeyAlias of ~/.ssh/config is ignored
  file: ssh/client_config.py
  find: "known_as=options.get(\"hostkeyalias\", \"\"),"
  put: ""
  harm: Behind a gateway all nodes are called unknown, or one is taken for another.
  caught_by: connection / What Works With Ssh Works Here
  subtle: true
- name: hashed names in known_hosts are not read
  file: ssh/host_keys.py
  find: "(line.names.startswith(\"|\") or set(line.names) & set(\"*?!\"))"
  put: "set(line.names) & set(\"*?!\")"
  harm: On Debian and Ubuntu, which hash them, every node is an unknown host.
  caught_by: connection / What Works With Ssh Works Here
  subtle: true
- name: a revoked host key is accepted
  file: ssh/host_keys.py
  find: "entry.blob in (key.blob, authority)"
  put: "entry.blob == authority"
  harm: Whoever has stolen a host's key is trusted, though it was revoked.
  caught_by: connection / Changed Host Key Is Refused
  subtle: true
- name: a connection ends when a packet is late, since its seconds are taken for milliseconds
  file: ssh/handshake.py
  find: "int(timeout * 1000)"
  put: "int(timeout)"
  harm: On a link that loses packets now and then no command comes through.
  caught_by: deployment / Of Two Deployments At Once One Is Refused
  subtle: true
- name: UserKnownHostsFile of ~/.ssh/config is ignored
  file: ssh/client_config.py
  find: "if \"known_hosts\" not in explicit and \"userknownhostsfile\" in options:"
  put: "if \"known_hosts\" in explicit and \"userknownhostsfile\" in options:"
  harm: Nodes that `ssh` knows are refused as unknown.
  caught_by: connection / What Works With Ssh Works Here
- name: a known host is unknown at any port but 22
  file: ssh/host_keys.py
  find: "if status is _Status.NEW and port != SSH_PORT and"
  put: "if status is _Status.CHANGED and port != SSH_PORT and"
  harm: A second SSH server of a known machine is refused.
  caught_by: connection / A New Key Goes To The Port Where The Node Listens
- name: a command that reads its input waits for more until its time is over
  file: ssh/connection.py
  find: "                channel.shutdown_write()\n"
  put: ""
  harm: Every command on a node with such a login script fails.
  caught_by: field / Login Scripts Do No Harm
  subtle: true
- name: of several nodes one gets the answer of another
  file: ssh/pool.py
  find: "[(node, answers[number]) for number, node in enumerate(waiting)]"
  put: "list(zip(waiting, answers.values()))"
  harm: Whichever node answers first is taken for the first in the file.
  caught_by: lifecycle / Status Tells The Truth
  subtle: true
- name: the known hosts file of ~/.ssh/config beats the configured one
  file: ssh/client_config.py
  find: "    if \"known_hosts\" not in explicit and \"userknownhostsfile\" in options:"
  put: "    if \"userknownhostsfile\" in options:"
  harm: With any HostName or User in ~/.ssh/config, ssh.known_hosts is ignored, and every node is "not known".
  caught_by: configuration / The File Goes Before The User's Settings For Ssh
  subtle: true
- name: a jump host is asked for the alias
  file: ssh/client_config.py
  find: "        \"h\": hostname,"
  put: "        \"h\": host,"
  harm: A node behind a ProxyJump whose name is an alias (HostName) of ~/.ssh/config cannot be reached.
  caught_by: connection / What Works With Ssh Works Here
  subtle: true
- name: the first kind of host key is asked for, though another is known
  file: ssh/host_keys.py
  find: "        if _plain(offered[0]) in known:"
  put: "        if known:"
  harm: A node of which only the RSA or ECDSA key is recorded is refused as a changed host, perhaps an attack.
  caught_by: connection / A Node Is Known By One Of Its Keys
  subtle: true
- name: a jump host is reached at the node's port
  file: ssh/client_config.py
  find: "argv += [\"-p\", found[\"port\"]] if found[\"port\"] else []"
  put: "argv += [\"-p\", tokens[\"p\"]] if found[\"port\"] else []"
  harm: Nodes behind a jump host with a port of its own cannot be reached, though ssh reaches them.
  caught_by: configuration / The File Goes Before The User's Settings For Ssh
  subtle: true
- name: the user of the SSH settings is ignored
  file: ssh/client_config.py
  find: "user = settings.user if \"user\" in explicit else options.get(\"user\", settings.user)"
  put: "user = settings.user"
  harm: Without ssh.user a node is asked to let in the local user, not the one that ~/.ssh/config names for it.
  caught_by: connection / What Works With Ssh Works Here
  subtle: true
- name: a new host key is recorded without its port
  file: ssh/host_keys.py
  find: "self._record(name, key)"
  put: "self._record(host, key)"
  harm: The next node on the same machine, at port 22, is refused as an attack.
  caught_by: connection / A New Key Goes To The Port Where The Node Listens
  subtle: true
- name: the last of several known host keys decides
  file: ssh/host_keys.py
  find: "elif not entry.marker and status is not _Status.OK:"
  put: "elif not entry.marker:"
  harm: A node of which several host keys are known (as ssh-keyscan writes them) is refused as an attack.
  caught_by: connection / A Node Is Known By One Of Its Keys
  subtle: true
- name: the advice removes another host's key
  file: ssh/host_keys.py
  find: "(ssh-keygen -R '{name}' -f"
  put: "(ssh-keygen -R '{host}' -f"
  harm: For a reinstalled node at another port than 22 the advised command removes nothing, or the key of another node.
  caught_by: connection / A Node Is Known By One Of Its Keys
  subtle: true
- name: a private key that the group can read is used
  file: ssh/identities.py
  find: "stat.S_IMODE(file.st_mode) & OTHERS and"
  put: "stat.S_IMODE(file.st_mode) & stat.S_IRWXO and"
  harm: Nobody is told that other users can log in to all nodes.
  caught_by: connection / A Key That Others Can Read Is Refused
  subtle: true
