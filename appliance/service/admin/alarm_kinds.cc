#include "service/admin/alarm_kinds.h"

#include <algorithm>

#include "base/drop_reasons.h"

namespace ph::admin {
namespace {

constexpr AlarmKind kAlarmKinds[] = {
    {"access_records_unreadable", Severity::error,
     "Stored users, rules or bans are damaged, or were written by a newer version. They have no effect.",
     "Compare `posthouse users list`, `posthouse acl list` and `posthouse ban list` with your records, and add the "
     "missing entries again."},
    {"agent_records_damaged", Severity::error,
     "The stored positions or counters of source files are damaged. Lines can arrive twice, or be lost without a "
     "count.",
     "Check the disk. Then run `posthouse alarms resolve agent_records_damaged`."},
    {"authority_expires", Severity::warning,
     "A certificate authority ends within a year, or has ended. Then all its certificates are refused.",
     "Add a new authority to the file on all nodes, in a fleet with a rollout. Then renew the certificates, and remove "
     "the old authority."},
    {"bridge_messages_dropped", Severity::error, "Messages of another broker were too long or invalid, and are lost.",
     "Correct their publisher, or raise the limit for the size of packets. Then run `posthouse alarms resolve "
     "bridge_messages_dropped`."},
    {"categories_full", Severity::error,
     "The receiver has receiver.categories_max categories. Events of new ones become dead letters at their senders.",
     "Remove the directories of old categories, or raise receiver.categories_max. Then run `posthouse dead-letter "
     "retry --all` on the senders. On an appliance, raise the limit."},
    {"categories_refused", Severity::error,
     "A local user has begun more categories within a day than agent.owner_categories_max permits. Its new files are "
     "not read.",
     "Correct the producer that invents categories, or raise agent.owner_categories_max."},
    {"category_blocked", Severity::error,
     "The place of a category in receiver.dir holds another file, or the node may not write there. Its events wait or "
     "are stored under a name that ends with `.displaced-N`.",
     "Remove the entry that the alarm names, or give the node the right to write there. On an appliance, `posthouse "
     "system reboot` checks the file system."},
    {"category_names_clash", Severity::warning,
     "Two categories get the same name in the address of an HTTP server, so the second one has a suffix.",
     "Rename a category, or create the name with the suffix at the server."},
    {"certificate_expires", Severity::warning,
     "The certificate of the node or of a listener expires soon, or has expired. Then no peer or client with TLS can "
     "connect.",
     "Install a new one: `posthouse pki request --renew`, `posthouse pki sign` at the authority, `posthouse pki "
     "install`."},
    {"chunks_damaged", Severity::error, "A reader has skipped a damaged file of received events.",
     "Check the disk, and restore the file that the reader has named from another receiver. Then run `posthouse alarms "
     "resolve chunks_damaged`. On an appliance, read these events at the other receiver instead."},
    {"chunks_deleted_for_space", Severity::error,
     "The disk was nearly out of space or inodes, so categories with a retain_size have lost their oldest chunks "
     "before "
     "they reached that size.",
     "Lower retain_size, or enlarge the disk. If chunks are small, raise receiver.category.chunk_interval. The log "
     "names "
     "the categories. Then run `posthouse alarms resolve chunks_deleted_for_space`."},
    {"chunks_shortened", Severity::error,
     "A file of received events lacks acknowledged lines. Another program has truncated it, or the disk does not obey "
     "fsync.",
     "Let consumers delete whole chunks only. The log line chunk_is_shorter_than_committed names the file. Then run "
     "`posthouse alarms resolve chunks_shortened`."},
    {"clock_offset", Severity::warning,
     "The clock differs from that of the fleet's manager by five minutes or more, so events get wrong times.",
     "Check the time servers of this node. If all gateways have the alarm, check those of the manager."},
    {"clock_unsynchronized", Severity::warning,
     "The appliance has reached no time server since its start, and a certificate seems invalid, or five minutes have "
     "passed and nobody has set the time.",
     "Check that the time servers are reachable on UDP port 123, or name your own in [system]. Without one, run "
     "`posthouse system set-time`."},
    {"cluster_clock_offset", Severity::warning,
     "The clocks of two nodes differ, so an older retained message can replace a newer one.",
     "Synchronize both machines with a time server."},
    {"cluster_imbalanced", Severity::warning,
     "This node has had many more connections than the mean of the cluster for a while.",
     "Run `posthouse rebalance start`, or set cluster.rebalance to \"auto\"."},
    {"cluster_kept_full", Severity::critical,
     "The disk has no room to keep messages for the subscriptions of an unreachable node, so they miss further ones.",
     "Bring the node back, or free space. If it is gone for good: with a quorum, run `posthouse cluster "
     "force-leave`; without one, as with two cores, `posthouse cluster recover --running`; with static peers, delete "
     "it from cluster.peers and restart. On an appliance, restart with `posthouse system restart-node`."},
    {"cluster_messages_dropped", Severity::error,
     "Acknowledged messages for another node were dropped: it was unreachable, or the queue for it was full or "
     "damaged.",
     "Check that node and the network to it. If it is gone for good: with a quorum, run `posthouse cluster "
     "force-leave`; without one, as with two cores, `posthouse cluster recover --running`; with static peers, delete "
     "it from cluster.peers and restart. Then run `posthouse alarms resolve cluster_messages_dropped`. On an "
     "appliance, restart with `posthouse system restart-node`."},
    {"cluster_not_joined", Severity::error, "The node is no member of its cluster, and serves no client.",
     "Start the seeds, or run `posthouse cluster invite` on a member. `posthouse cluster status` has the answer of "
     "each seed."},
    {"cluster_partition", Severity::error,
     "Some nodes are unreachable or not yet in sync, so routes and retained messages may differ.",
     "Start the nodes that `posthouse cluster status` names, or restore the network to them. The tables then merge by "
     "themselves."},
    {"cluster_peer_down", Severity::error, "Another node of the cluster is down or unreachable.",
     "Start it, or open the ports 4370 and 5370 to it. If it is gone for good: with a quorum, run `posthouse cluster "
     "force-leave`; without one, as with two cores, `posthouse cluster recover --running`; with static peers, delete "
     "it from cluster.peers and restart. On an appliance, restart with `posthouse system restart-node`."},
    {"cluster_spool_full", Severity::critical,
     "The queue for another node is full. Messages for its durable sessions are dropped while it is absent, and "
     "otherwise refused.",
     "Bring the node back, free disk space, or raise cluster.spool_max if it is set. "
     "If the node is gone for good: with a quorum, run `posthouse cluster "
     "force-leave`; without one, as with two cores, `posthouse cluster recover --running`; with static peers, delete "
     "it from cluster.peers and restart. On an appliance, restart with `posthouse system restart-node`."},
    {"cluster_spool_orphaned", Severity::error, "Messages wait for a node that is no longer in cluster.peers.",
     "Add the node to cluster.peers again, under its old name, until its queue is empty. If it is gone for good, "
     "`posthouse alarms resolve cluster_spool_orphaned` drops these messages."},
    {"commands_denied", Severity::warning,
     "Within the last hour, a message that came up a link matched the commands of another gateway, which did not get "
     "it.",
     "Find the sender under command_denied in the log. If it may command gateways, set receiver.peer.send_commands for "
     "it. If it is a relay that brings responses, set receiver.peer.relays for it."},
    {"commands_dropped", Severity::error,
     "Commands were dropped: they were too large or damaged, had no filter or valid topic at their gateway, or may "
     "have run already.",
     "Find them under command_dropped in the log. Check their size, and filter and topic of [[upstream.subscribe]]. "
     "Send those again that have not run, then run `posthouse alarms resolve commands_dropped`."},
    {"commands_expired", Severity::warning,
     "Commands without an expiry of their own did not reach their gateway or device in time.",
     "Give commands an expiry, or raise receiver.peer.command_expiry. Then run `posthouse alarms resolve "
     "commands_expired`."},
    {"commands_interrupted", Severity::warning,
     "The link is up, but brings no commands. They wait in the datacenter until they expire.",
     "Check the node that the alarm names, and its links."},
    {"commands_refused", Severity::error, "A filter of [[upstream.subscribe]] gets no commands over its link.",
     "Set receiver.peer.commands or receiver.peer.relay_commands at the node that the alarm names, or remove the "
     "filter. Each node on the way needs TLS."},
    {"commands_split", Severity::warning,
     "Within the last day, commands came from two datacenters that are no cluster. Each failover drops those that "
     "wait.",
     "Join the nodes that the alarm names in one cluster, or keep receiver.peer.commands for this gateway at only "
     "one."},
    {"configuration_failed", Severity::error,
     "A revision of the cluster's configuration fails on this node. Later revisions wait.",
     "Remove the cause, and the node tries again. Or pass the revision with `posthouse config skip` or `posthouse "
     "config fast-forward`."},
    {"configuration_not_applied", Severity::warning,
     "A reload was refused, or cluster settings in posthouse.toml have no effect.",
     "Correct the errors that `posthouse config check FILE` prints. Then reload, or run `posthouse config apply "
     "FILE`. On an appliance, pass the file as standard input."},
    {"configuration_unsafe", Severity::critical,
     "The configuration from before the upgrade has an error of safety. The node runs with it as long as it is "
     "unchanged. Or a rule has no effect because of what `posthouse acl` or `posthouse users` has stored.",
     "Make the change that the alarm names. For a line of the file, run `posthouse config apply FILE`; in a fleet, "
     "correct the template and sign it again. `posthouse acl remove ID` removes a stored rule."},
    {"consumer_lagging", Severity::warning,
     "The unconfirmed events of a named consumer exceed retain_age, retain_size, half of the free disk space, or half "
     "of receiver.consumer_lag_max. A nearly full disk, or that limit, can cost the consumer events.",
     "Start the consumer, enlarge the disk, or remove the consumer with `posthouse events forget`."},
    {"consumer_missed_events", Severity::error,
     "Retention has deleted events that a named consumer had not confirmed, because the disk was nearly full or at "
     "receiver.consumer_lag_max.",
     "Speed up the consumer, or raise the limits of retention. Then run `posthouse alarms resolve "
     "consumer_missed_events`."},
    {"data_disk_missing", Severity::critical,
     "The data disk of the appliance is absent, locked or damaged. The node accepts and sends nothing.",
     "Attach the disk; the node continues by itself. For a locked one, run `posthouse system unlock-data-disk`. If it "
     "is lost, run `posthouse reset all`, and restore a backup."},
    {"data_not_encrypted", Severity::error,
     "system.encrypt is set, but the data partition was made without encryption.",
     "Remove the setting. Or use a TPM 2.0 and a signed image, and run `posthouse reset all`, which deletes all data."},
    {"dead_letters", Severity::warning, "A target has refused events permanently.",
     "`posthouse dead-letter list` shows the reasons. Correct them and run `posthouse dead-letter retry --all`, or "
     "give "
     "the events up with `posthouse dead-letter remove`."},
    {"dead_letters_wait", Severity::error, "The disk has no room for more dead letters, so their sources wait.",
     "Free space, or run `posthouse dead-letter remove`."},
    {"descriptors_exhausted", Severity::warning,
     "The process has as many open files and sockets as it may have. New connections wait.",
     "Raise LimitNOFILE of posthouse.service, and restart the node. On an appliance, the limit is fixed: spread the "
     "clients over more nodes."},
    {"disk_failing", Severity::error,
     "The disk returns read errors, so the node cannot start. It tries again each second.",
     "Check the disk and its cable; the kernel's log has the errors. Delete nothing: the data may be intact. On an "
     "appliance, `posthouse log show --kernel` prints that log."},
    {"disk_filling", Severity::warning,
     "At the present rate, a file system runs out of space or inodes within about a week.",
     "Set receiver.retain_size or route.spool.size_max, end the outage that fills a queue, or enlarge the disk. For "
     "inodes, also raise receiver.category.chunk_interval."},
    {"disk_full", Severity::critical,
     "A file system has reached node.disk_reserve (for MQTT, twice that), or its last inodes. The node keeps all "
     "acknowledged data, and "
     "accepts no more.",
     "Free space, or let the queues drain. To prevent it, set receiver.retain_size and route.spool.size_max. On an "
     "appliance, set these limits, or enlarge the disk and run `posthouse system reboot`."},
    {"disk_restored", Severity::error,
     "The node has started from an older copy of its disk. Sessions continue from their replica.",
     "Make sure that the node with the replica runs. Events that this node had queued after the copy are lost unless "
     "their spool had two copies. Then run `posthouse alarms resolve disk_restored`."},
    {"etcd_failed", Severity::error,
     "The etcd member of this core does not run, or its version does not suit the cluster.",
     "Install the package etcd-server in the version that the alarm names. The node restarts etcd by itself. On an "
     "appliance, etcd comes with `posthouse image update`."},
    {"etcd_quota", Severity::error,
     "The database of etcd is nearly full. At its quota, users, rules and configuration cannot be changed.",
     "Raise cluster.store.quota on all cores, and restart them one at a time. On an appliance, use `posthouse system "
     "restart-node`."},
    {"events_damaged", Severity::error, "Events of a queue were damaged on disk, and did not reach their target.",
     "Check the disk. Events from another node are resent from its spare copies. Send the others again if their "
     "producer has them. Then run `posthouse alarms resolve events_damaged`."},
    {"events_missing", Severity::critical,
     "An origin has sent events that have not arrived, wait at no node, and were dropped by no policy.",
     "Run `posthouse audit --path`, and look for a relay or receiver that has lost its disk or was restored. Send the "
     "interval again if a copy exists. Then run `posthouse alarms resolve events_missing`."},
    {"events_unconfirmed", Severity::warning,
     "Events were last seen at a node that is no longer on their path, or at this one before it lost its disk.",
     "Start a relay until its queues are empty. For a receiver, look for the events at its targets. Then run "
     "`posthouse alarms resolve events_unconfirmed`."},
    {"file_share_hangs", Severity::critical,
     "A file share with source files or receiver.dir has not answered for 5 seconds. Its events wait.",
     "Check the file server and the network to it. The node continues by itself when the share answers."},
    {"file_share_slow", Severity::warning,
     "A file share with source files or receiver.dir answers slowly. Its events are late.",
     "Check the load of the file server and the network to it."},
    {"file_unreadable", Severity::error, "The agent cannot read a source file or directory. Its events wait.",
     "Make it readable for the user of the node, or check the disk. On an appliance, `posthouse log show --kernel` has "
     "the errors of the disk."},
    {"files_directory_replaced", Severity::critical,
     "receiver.dir is another directory than before, and has none of its categories. Events wait, because a disk that "
     "is mounted there later would hide them.",
     "Mount the disk of the directory. If the directory is new on purpose, run `posthouse alarms resolve "
     "files_directory_replaced`."},
    {"files_not_deleted", Severity::error,
     "The agent may not rename or delete delivered source files, so they fill the disk.",
     "Let the group posthouse-spool write to the directory. Outside /var/spool/posthouse, add it to ReadWritePaths of "
     "posthouse.service. On an appliance, keep agent.dir in /var/spool/posthouse."},
    {"files_not_written", Severity::critical, "Received events cannot be written to receiver.dir. Their senders wait.",
     "Check that the directory is mounted and writable for the node. The alarm ends with the next written event. On an "
     "appliance, `posthouse system reboot` checks and mounts the data partition."},
    {"files_records_damaged", Severity::error,
     "The journal or the stored state of the received files is damaged. A plain log can lack lines.",
     "Check the disk. The log names the records. Then run `posthouse alarms resolve files_records_damaged`."},
    {"fleet_agent_missing", Severity::warning,
     "fleet.allow permits plans, but the fleet agent does not run, so the node takes none.",
     "Start posthouse-fleet.service. Without systemd, run `posthouse fleet agent` on the same machine. On an "
     "appliance, `posthouse log show` has the cause, and `posthouse system reboot` starts it."},
    {"fleet_certificate_missing", Severity::error,
     "The gateway cannot enrol, or cannot renew its certificate. Without a valid one, its events wait.",
     "Remove the cause that the alarm names. Each receiver of the gateway needs fleet.issuers. `posthouse fleet "
     "invite` makes a new token."},
    {"fleet_certificate_unknown", Severity::error,
     "A gateway has a certificate of the issuer that the manager has no record of, as after a restore. It delivers "
     "events, but gets no renewal.",
     "If the gateway is yours, run `posthouse fleet adopt NAME`, otherwise `posthouse fleet revoke NAME --key KEY`. "
     "Without a restore, the issuer's key may be stolen."},
    {"fleet_copy_outdated", Severity::warning,
     "This datacenter gets no changes from the manager of the fleet. A takeover would lack them.",
     "Check the manager, and that the templates have an upstream with the name of this node. If the manager is lost, "
     "see `posthouse fleet takeover` on your own machine."},
    {"fleet_full", Severity::error, "The list of gateways is full. New gateways are neither listed nor watched.",
     "Raise fleet.gateways_max, or remove old gateways with `posthouse fleet forget`."},
    {"fleet_issuer_expires", Severity::warning,
     "The issuer of the fleet ends within a year. Then all enrolled gateways are refused.",
     "Make another one with `posthouse fleet init`, add it to fleet.issuers of all receivers, and then replace "
     "fleet.manager.issuer_key."},
    {"fleet_manager_unreachable", Severity::warning,
     "No manager answers, so the node gets no renewals, revocations or plans.",
     "Check fleet.upstream of this node and of each relay on the way, and their right to relay."},
    {"fleet_plan_failed", Severity::error,
     "The gateway has refused its last plan, has taken it back, or has had a critical alarm after it.",
     "Remove the cause that the alarm names, and sign the plans again. After a wrong signature or serial, examine the "
     "manager and the relays."},
    {"fleet_receiver_expires", Severity::error,
     "The certificate of this manager, relay or datacenter is in the last third of its life, and ends within a year. "
     "Then its gateways are cut off.",
     "On the operator's machine, run `ssh admin@NODE pki request --renew | posthouse pki sign FLEET/authority | ssh "
     "admin@NODE pki install`. The new certificate lasts as long as that authority."},
    {"gap_received", Severity::error,
     "A sender has reported that events were damaged on its disk. They arrive only if an earlier node resends them.",
     "Check the disk of the sender that the log line gap_received names. `posthouse audit --path` shows whether events "
     "are missing. Then run `posthouse alarms resolve gap_received`."},
    {"gateway_differs", Severity::warning,
     "A gateway differs from its desired state, and no rollout is on its way to change that.",
     "`posthouse fleet show NAME` lists each difference with its remedy."},
    {"gateway_name_shared", Severity::warning,
     "Two watched gateways have the same name, so the silence of one of them would raise no alarm.",
     "Give each gateway its own node.name."},
    {"gateway_silent", Severity::error,
     "A gateway that [[fleet.watch]] names has had no contact with this node or its cluster for `silent_after`.",
     "Check its power, its network and its relay; `posthouse fleet show NAME` has its last report. If it will not "
     "return, run `posthouse fleet forget NAME`."},
    {"group_commit_failed", Severity::critical,
     "A file of events cannot be written or synced. The node acknowledges none of its events.",
     "Check the disk and the rights of the file that the alarm names. The node continues by itself, unless a directory "
     "was deleted. On an appliance, "
     "`posthouse log show --kernel` has the errors of the disk."},
    {"input_blocked", Severity::error,
     "An input cannot store the lines of a category. Requests are refused, connections of syslog wait, and its "
     "datagrams are dropped when the memory is used up.",
     "Remove the cause that the alarm names, such as a full disk, spool or quota. The input continues by itself."},
    {"input_categories_full", Severity::warning,
     "Lines of an input have got its name as their category, because their own one is beyond a limit.",
     "Use fewer fields in input.category, or raise input.categories_max and receiver.categories_max."},
    {"input_drops", Severity::error, "Datagrams of syslog were dropped by the kernel, or at input.memory_max.",
     "Let the senders use TCP, or raise input.memory_max and net.core.rmem_max. Handle the alarm input_blocked first. "
     "Then run `posthouse alarms resolve input_drops`. On an appliance, net.core.rmem_max is fixed."},
    {"input_lines_lost", Severity::error,
     "The node has stopped while lines of syslog waited in memory for room on disk.",
     "Handle the alarm input_blocked before the next stop. Then run `posthouse alarms resolve input_lines_lost`."},
    {"input_records_lost", Severity::error,
     "An input has left out records that a token may not send, or that are too damaged or too long for a dead letter. "
     "Senders do not retry them.",
     "Correct the sender, or the categories of its token. Then run `posthouse alarms resolve input_records_lost`."},
    {"input_refuses", Severity::warning,
     "An input has refused a sender for its protocol, its rights or its request. Most senders then drop their lines.",
     "Correct the sender or the input as the alarm says. It ends ten minutes after the last refusal."},
    {"jwks_unreachable", Severity::warning,
     "The node cannot read broker.jwt.jwks_url. It checks tokens with the stored keys, so tokens of new keys are "
     "refused.",
     "Check the URL, the network and broker.jwt.jwks_ca."},
    {"listener_waits", Severity::error,
     "The machine lacks the address of a listener, an input, the receiver, the API or the cluster, or its name "
     "does not resolve, or another program has its port there. The rest of the node runs.",
     "Bring up the interface, repair the name, or free the port: the node then listens by itself. If the address is "
     "wrong, correct it in the configuration."},
    {"machine_differs", Severity::warning,
     "The appliance differs from its table [system]: a card is absent, an interface lacks its address, route or "
     "MTU, a name server is not in use, or a setting could not be applied.",
     "Insert the card, or correct `name` or `mac` in its system.interface. For other differences, `posthouse log show "
     "--all` has the reason."},
    {"machine_moved", Severity::warning,
     "The appliance runs from a medium that `image install` has copied. The copy lacks all later events and changes.",
     "Run `posthouse image install` again, remove this medium, and reboot. To give up the copy instead, run "
     "`posthouse system restart-node --resume`."},
    {"member_given_up", Severity::error, "An operator has removed a node together with data that only this node had.",
     "`posthouse audit` lists the lost data. Then run `posthouse alarms resolve member_given_up`."},
    {"memory_short", Severity::critical,
     "The process uses more than three quarters of its memory limit. Clients and messages are refused.",
     "Add memory, raise broker.overload_protection.memory_max, or run `posthouse clients remove` or `posthouse "
     "retained remove`."},
    {"mqtt_connect_refused", Severity::warning,
     "The broker has refused new clients at a limit of sessions, because the other sessions are online or have "
     "messages.",
     "Look for clients with random ids and Clean Session 0 in `posthouse clients list`, and remove their sessions. Or "
     "set broker.sessions_max or broker.session_expiry. Then run `posthouse alarms resolve mqtt_connect_refused`."},
    {"mqtt_messages_lost", Severity::error,
     "Messages of a session could not be read, or a route could not store a will or a delayed message.",
     "Check the disk, and the other alarms of that time. Then run `posthouse alarms resolve mqtt_messages_lost`."},
    {"mqtt_publish_denied", Severity::warning,
     "Within the last hour, the broker has dropped a message of an MQTT 3 client that may not publish to its topic. "
     "MQTT 3 has no answer for that, so the client takes the message for delivered.",
     "Find the clients and topics under publish_denied in the log. Correct the device, or the rules of `posthouse acl "
     "list`. With broker.authz.deny_action = \"disconnect\", such a client gets no acknowledgement."},
    {"mqtt_publish_refused", Severity::warning,
     "The broker has refused messages for lack of room. Clients of MQTT 3 were disconnected, and send them again. "
     "Those "
     "of MQTT 5 got \"quota exceeded\", and may have given them up. Messages with QoS 0 are lost.",
     "Remove the cause that the alarm names, and check the publishers. Then run `posthouse alarms resolve "
     "mqtt_publish_refused`."},
    {"mqtt_queue_full", Severity::error,
     "The queues of MQTT sessions have used up their disk space. Sessions were evicted with their messages.",
     "`posthouse clients list` shows the queues. Speed the subscriber up, remove its session, add disk space, or set "
     "broker.mqueue_messages_max. Then run `posthouse alarms resolve mqtt_queue_full`."},
    {"mqtt_records_damaged", Severity::error,
     "Stored sessions or messages could not be read at the start. Each costs only that record.",
     "Check the disk, and let the affected clients subscribe again. The log names the records. Then run `posthouse "
     "alarms resolve mqtt_records_damaged`."},
    {"mqtt_retained_full", Severity::error,
     "Messages were delivered but not retained, because the store of retained messages, or their user's share, was "
     "full.",
     "Raise broker.retained_max or broker.retained_per_user_max, or run `posthouse retained remove`. Then run "
     "`posthouse alarms resolve mqtt_retained_full`."},
    {"mqtt_session_evicted", Severity::error,
     "An offline session was deleted with its messages, to make room for a new session. Or a shared subscription has "
     "lost its messages, because its last member was evicted.",
     "Look for clients with random ids and Clean Session 0 in `posthouse clients list`. Raise broker.sessions_max, "
     "or add disk space. Then run `posthouse alarms resolve mqtt_session_evicted`."},
    {"no_quorum", Severity::error,
     "The node reaches no majority of the cores. Users, rules and configuration cannot be changed.",
     "Start the missing cores, or open port 6370 between them. If most of them are lost for good, run `posthouse "
     "cluster recover`."},
    {"node_evacuating", Severity::warning, "The node sends its clients to other nodes, and accepts none.",
     "After the maintenance, run `posthouse rebalance stop`."},
    {"node_id_twice", Severity::critical,
     "Two senders of this receiver have the same node id, because a data directory or a disk was copied. They take "
     "each other's connection.",
     "Stop the producers of the copy, and run `posthouse flush` there until it succeeds. Then stop it and "
     "delete its node.data_dir, or run `posthouse reset state` on an appliance."},
    {"node_unready", Severity::critical,
     "The node lacks the routes of another node, or cannot write its journal. It acknowledges no messages.",
     "Start the node that `posthouse cluster status` names, or remove it with `posthouse cluster force-leave`. For the "
     "journal, free space or repair the disk."},
    {"origin_revoked", Severity::error,
     "A relay brings events of a node whose certificate is revoked. They wait there.",
     "Revoke it at the relay, too. If the node is still yours, give it a new certificate, and its events arrive. "
     "Otherwise release them with a table [[receiver.peer]] that gives its `node_id` to another name."},
    {"orphaned_bytes_lost", Severity::error,
     "Source files were deleted while they waited for a target that their route no longer has.",
     "If the lines are needed, configure the target, and write them again. Then run `posthouse alarms resolve "
     "orphaned_bytes_lost`."},
    {"path_audit_full", Severity::warning,
     "The path audit has 65,536 pairs of origin and category, or 16,384 of one origin. Further ones are delivered, but "
     "not audited.",
     "Use fewer categories. A restart forgets the half that has been quiet for the longest time. On an appliance, use "
     "`posthouse system restart-node`."},
    {"peer_categories_refused", Severity::error,
     "A sender has brought receiver.peer_categories_max categories. Its new ones become dead letters there.",
     "Remove the directories of its old categories, or raise receiver.peer_categories_max. On an appliance, raise the "
     "limit."},
    {"peer_without_role", Severity::error,
     "A sender's certificate has no role, so its links are refused. Its events wait.",
     "If it is one of your nodes, add the table that the alarm prints, or issue it a certificate with `posthouse pki "
     "issue --role node`."},
    {"peer_without_table", Severity::error,
     "No table [[receiver.peer]] matches a sender, while other senders are restricted. Its own events wait.",
     "If it is one of your nodes, add the table that the alarm prints, with the `categories` and `topics` that it "
     "needs."},
    {"quota_used_up", Severity::error,
     "The received files have reached their quota. New events wait at their senders, or become dead letters.",
     "Let the consumers delete chunks, raise the quota, or set receiver.retain_size."},
    {"receiver_unreachable", Severity::warning, "One receiver of an upstream fails. The others take its events.",
     "Start that receiver, or remove its address from the upstream."},
    {"records_quarantined", Severity::error,
     "A spool has damaged records. Their events are counted as lost, and the others are delivered.",
     "Check the disk. Stop the node, and run `posthouse spool repair`. On an appliance, run `posthouse spool repair "
     "--stop-node`."},
    {"replicas_missing", Severity::error,
     "The durable sessions of this node have fewer replicas than configured, so a lost disk could lose them.",
     "Start the missing cores, or free space on their disks; `posthouse cluster status` names them."},
    {"requests_held", Severity::warning, "Requests of LSD clients wait, because a disk or a spool is full.",
     "Handle the alarm disk_full or spool_full of this node."},
    {"revocation_list_expired", Severity::error,
     "A revocation list has expired. No certificate of its authority can connect.",
     "Install a new list, and reload the node. On an appliance, use `posthouse config put NAME`."},
    {"revocation_list_expires", Severity::warning, "A revocation list expires soon.",
     "Install a new list, and reload the node. On an appliance, use `posthouse config put NAME`."},
    {"revocation_list_lost", Severity::error,
     "At a reload, a revocation list was missing, or replaced by an older one or by that of another CA. Its "
     "certificates stay revoked, but only until the next start.",
     "Put the newest list of the CA back, and reload the node. On an appliance, use `posthouse config put NAME`."},
    {"revocation_list_unreadable", Severity::error,
     "The revocation list beside a CA could not be read at the start, so revoked certificates are accepted.",
     "Replace the file, and reload the node. On an appliance, use `posthouse config put NAME`."},
    {"revocations_missing", Severity::warning,
     "A port trusts the issuer of a fleet, but the node has no manager, so it also admits revoked gateways.",
     "Set fleet.upstream to an upstream that leads to the manager, or remove the issuer from the file."},
    {"rollout_stopped", Severity::error,
     "Too many gateways have failed with their plan. No further gateway of the group applies it.",
     "`posthouse fleet status GROUP` shows the causes. Apply corrected plans, or run `posthouse fleet rollback`, "
     "`resume` or `withdraw`."},
    {"route_stalled", Severity::error, "Events wait for a target, and it accepts none.",
     "Remove the cause that the alarm names. Without a cause, `posthouse selftest` shows where events stop."},
    {"seen_forgotten_early", Severity::warning,
     "The node has had more events than it can distinguish for seven days. A late copy on a second path is stored "
     "twice.",
     "No step is needed if each event has one path. Otherwise keep the backlog of each path below the time that the "
     "alarm names."},
    {"source_bytes_lost", Severity::error,
     "Another program has truncated or deleted source files before their lines were delivered, and the agent had no "
     "copy or no more space for it.",
     "Let the rotation rename files and keep them for longer, or provide more free space for outages. Write the lines "
     "again if a copy exists. Then run `posthouse alarms resolve source_bytes_lost`."},
    {"source_lines_missed", Severity::error,
     "Lines of a tailed log may be lost, and their number is unknown: a compressed rotation is damaged or has a format "
     "that the agent cannot read, a rotation was deleted while the agent was stopped, or an idle log was written to "
     "and deleted before the agent could open it.",
     "Unpack what is left of the file that the alarm names, and append the missing lines to the log. Let the rotation "
     "keep more files, and use gzip or zstd, or `delaycompress`. Then run `posthouse alarms resolve "
     "source_lines_missed`."},
    {"source_orphaned", Severity::error, "Source files wait for a target that their route no longer has.",
     "Configure the target again, or delete the files that `posthouse status --verbose` lists. On an appliance, "
     "configure the target, and then remove it with `posthouse config apply --drop-queued ROUTE/TARGET`."},
    {"source_refused", Severity::error,
     "The agent does not read an entry of its directories: it is private and belongs to no producer, is no regular "
     "file, or "
     "its name is no valid category.",
     "If it has events, add its owner to agent.trusted_owners, replace the link by the file, or rename it. Otherwise "
     "exclude it, or move it away. On an appliance, keep agent.dir in /var/spool/posthouse, where only the node "
     "writes."},
    {"spool_copy_damaged", Severity::error,
     "The copy of a failed node's spool is damaged. The events of the damaged part are lost.",
     "Check the disk. If the failed node returns with its disk, it sends these events. Then run `posthouse alarms "
     "resolve spool_copy_damaged`."},
    {"spool_copy_missing", Severity::error,
     "No other core has a copy of a spool that should have two. Its events are only on this disk.",
     "Start the other cores, and check their free space."},
    {"spool_copy_stranded", Severity::error, "This node has the events of a failed node, but cannot deliver them.",
     "Give this node the route and the target that the alarm names."},
    {"spool_full", Severity::error,
     "A queue has reached route.spool.size_max. The route accepts no events, or its source files pile up.",
     "Restore the target that `posthouse status` shows as waiting, or raise route.spool.size_max."},
    {"spool_orphaned", Severity::error, "Acknowledged events wait for a route or target that is no longer configured.",
     "Configure it again, and reload. To remove it with its events, then run `posthouse config apply FILE "
     "--move-queued ROUTE/TARGET=NEW` or `--drop-queued ROUTE/TARGET`. On an appliance, each step is a `posthouse "
     "config apply`, with the file as standard input."},
    {"spool_unreadable", Severity::error, "The disk returns read errors for a spool. Its events wait.",
     "Check the disk and its cable. If it stays unreadable, stop the node and run `posthouse spool repair "
     "--give-up-unreadable`. On an appliance, run `posthouse spool repair --give-up-unreadable --stop-node`."},
    {"store_damaged", Severity::error,
     "The store has damage that its journal cannot repair. The node accepts and sends nothing that depends on it.",
     "Stop the node, keep a copy of node.data_dir, and replace the disk. Move its directories store and store.journal "
     "away, then start the node and run `posthouse restore`. Sessions are lost, and events can arrive twice. On an "
     "appliance, `posthouse system restart-node --new-store` moves them."},
    {"store_journal_damaged", Severity::error,
     "The second copy of the store's last changes was damaged. The store itself is complete.",
     "Check the disk. Then run `posthouse alarms resolve store_journal_damaged`."},
    {"store_keys_restored", Severity::warning,
     "The store lacked recent changes, and got them back from its journal. Nothing is lost.",
     "Check the disk. Then run `posthouse alarms resolve store_keys_restored`."},
    {"store_log_damaged", Severity::error,
     "The log of the store was damaged, and its journal has replaced it. Nothing is lost.",
     "Check the disk. Then run `posthouse alarms resolve store_log_damaged`."},
    {"store_write_failed", Severity::critical,
     "The store cannot be written. The node acknowledges nothing that needs it, and repeats the write.",
     "Check that node.data_dir is mounted and writable; the kernel's log has errors of the disk. The node continues by "
     "itself, unless the store was deleted. On an appliance, `posthouse log show --kernel` prints that log."},
    {"stream_renewed", Severity::warning,
     "This node has started from an older copy of its disk, so a receiver had more of its events. Some can arrive "
     "twice.",
     "Run `posthouse audit --path` at the receiver to see whether events are missing. Then run `posthouse alarms "
     "resolve stream_renewed`."},
    {"streams_held", Severity::warning, "This receiver has paused streams of its senders. Their events wait there.",
     "Remove the reason that the alarm names: a full disk, spool or quota, or a blocked or denied category."},
    {"tail_copies_stopped", Severity::error,
     "A target lags, and the agent cannot copy the waiting lines of tailed files to the node's disk. A rotation can "
     "lose them.",
     "Restore the target, or free space in node.data_dir."},
    {"update_failed", Severity::error,
     "A new version of the appliance has failed its health check, and the previous one runs again.",
     "Collect the cause with `posthouse support`, then install a corrected version with `posthouse image update`."},
    {"uplink_down", Severity::warning,
     "An uplink of the appliance has no gateway, or reaches no upstream while another one does.",
     "Check its cable, router or SIM card. The traffic returns to the preferred uplink by itself."},
    {"upstream_discards", Severity::error,
     "An OTLP server has accepted requests, but rejected some of their events. It does not name them, and its protocol "
     "forbids another attempt.",
     "Correct the limit or the producer that `posthouse upstream answers` names. Then run `posthouse alarms resolve "
     "upstream_discards`."},
    {"upstream_refuses", Severity::error,
     "A server is reachable, but refuses the events or the login. The events wait.",
     "Correct the login, the rights or the table at the server, as the alarm describes. `posthouse upstream answers` "
     "has the server's own words."},
    {"upstream_retention_exceeded", Severity::warning,
     "Kafka has stored events that are about as old as the retention of their topic, or older. It can delete them "
     "before a consumer reads them.",
     "Raise retention.ms of the topic at once, and set its message.timestamp.type to LogAppendTime. Then run "
     "`posthouse "
     "alarms resolve upstream_retention_exceeded`."},
    {"upstream_strict_waits", Severity::error,
     "A receiver that may have published some events is away. With dedup = \"strict\", no other receiver gets them.",
     "Start that receiver. If it will not return, run `posthouse upstream forget`; its events can then arrive twice."},
    {"upstream_unreachable", Severity::error, "No receiver of an upstream is reachable. The events wait on this node.",
     "Start the receiver, or correct the address, the firewall, the certificate or the password. `posthouse config "
     "check --connect FILE` tries each address. On a slow link, wait a minute: the timeouts grow. After a rejected "
     "certificate or login, the next attempt can take ten minutes."},
};
static_assert(std::ranges::is_sorted(kAlarmKinds, {}, &AlarmKind::code));

consteval bool has_alarms_of_drops() {
  for (size_t i = 0; i < kDropReasons; ++i) {
    const DropKind drop = kind_of(static_cast<DropReason>(i));
    if (drop.alarm.empty()) continue;
    const auto* const found = std::ranges::find(kAlarmKinds, drop.alarm, &AlarmKind::code);
    if (found == std::end(kAlarmKinds)) return false;
    if (drop.chosen_by == ChosenBy::defaults && found->severity != Severity::warning) return false;
  }
  return true;
}
static_assert(has_alarms_of_drops(), "each alarm of a drop has a row; an expiry by a default must fail no rollout");

}  // namespace

std::string_view name(Severity severity) {
  constexpr std::string_view kNames[] = {"warning", "error", "critical"};
  return kNames[static_cast<size_t>(severity)];
}

std::span<const AlarmKind> alarm_kinds() {
  return kAlarmKinds;
}

const AlarmKind* find_alarm_kind(std::string_view code) {
  const auto* const found = std::ranges::lower_bound(kAlarmKinds, code, {}, &AlarmKind::code);
  return found != std::end(kAlarmKinds) && found->code == code ? found : nullptr;
}

Severity severity_of(std::string_view code) {
  const AlarmKind* const kind = find_alarm_kind(code);
  return kind ? kind->severity : Severity::error;
}

std::string_view remedy_of(std::string_view code) {
  const AlarmKind* const kind = find_alarm_kind(code);
  return kind ? kind->remedy : std::string_view();
}

}  // namespace ph::admin
