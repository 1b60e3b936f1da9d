// Deployment: machines, their inputs and targets, and the accident that one of them will have, drawn from a seed.
// It is plain data: deployment_run.h runs it.
//
// To add an input or a target, add its kind here, its keys in deployment_config.cc, and its producer or consumer.
#pragma once

#include <array>
#include <set>
#include <string>
#include <vector>

#include "base/random.h"

namespace ph::sim {

/// The name of an input is also the category of its events.
enum class InputKind : uint8_t { spool, tail, pods, mqtt, http, otlp, syslog };
inline constexpr std::array kInputNames{"spool", "tail", "pods", "mqtt", "http", "otlp", "syslog"};

/// The end of a path. From `http` on, it is a server that never loses data.
enum class TargetKind : uint8_t { files, subscriber, http, otlp, broker, lsd };
inline constexpr std::array kTargetNames{"files", "subscriber", "http", "otlp", "broker", "lsd"};

enum class QueuePolicy : uint8_t { block, expire_after, drop_oldest, drop_newest };
inline constexpr std::array kPolicyNames{"block", "expire_after", "drop_oldest", "drop_newest"};

enum class Accident : uint8_t {
  none,
  wipe,           // the node's own directories are emptied; source files stay
  rollback_data,  // they return to a snapshot; source files stay
  rollback,       // the whole disk returns to a snapshot
  replacement,    // an empty machine with another address takes over
  removal,        // one of several machines never returns, and its address stays in the configurations
  clone,          // a further machine starts from a snapshot, and both run
  resume,         // a virtual machine returns to a snapshot with its memory, so its process does not restart
};
inline constexpr std::array kAccidentNames{"none",        "wipe",    "rollback_data", "rollback",
                                           "replacement", "removal", "clone",         "resume"};

inline std::string name_of(InputKind kind) {
  return kInputNames[static_cast<size_t>(kind)];
}
inline std::string name_of(TargetKind kind) {
  return kTargetNames[static_cast<size_t>(kind)];
}
inline std::string name_of(QueuePolicy kind) {
  return kPolicyNames[static_cast<size_t>(kind)];
}
inline std::string name_of(Accident kind) {
  return kAccidentNames[static_cast<size_t>(kind)];
}
inline bool is_file(InputKind kind) {
  return kind <= InputKind::pods;
}

/// Machines with one configuration. They are the addresses of one upstream, so they share its events.
struct Group {
  std::string name;
  std::string node_name;  // empty: that of the host
  std::string site;       // empty: the default
  std::set<InputKind> inputs;
  std::set<TargetKind> targets;
  std::vector<size_t> next;  // groups that each get all events over a link
  bool far = false;
  bool strict = false;
  bool filters = false;  // drops kNoise and masks kSecret
  QueuePolicy policy = QueuePolicy::block;
  size_t pods = 2;
  uint32_t workers = 1;      // of its broker
  bool shares = false;       // its brokers are a site of the shared topics (deployment_sites.h)
  bool mirrors = false;      // it sends the shared topics back to the edge, over a link of its own
  bool republishes = false;  // in shared_paths(): a site whose route takes the messages that it publishes
};

/// The first level of the topics that the sites share, and the category of their messages.
inline constexpr char kShared[] = "shared";

/// The route and category of the events of the edge's clients, and the first level of their topics at other sites.
inline constexpr char kClients[] = "clients";
inline constexpr char kClientEvents[] = "$SYS/brokers/+/clients/+/+";

inline constexpr char kNoise[] = "noise";
inline constexpr char kSecret[] = "hunter2";

/// The keys that an operator switches between two values.
enum class Key : uint8_t { connect_timeout, connections, compress, rescan_interval, chunk_interval, unused_route };
inline constexpr std::array kKeyNames{"connect_timeout", "connections",    "compress",
                                      "rescan_interval", "chunk_interval", "unused_route"};

struct HostPlan {
  std::string name;
  size_t group = 0;
  bool listed = true;         // senders have its address
  bool misaddressed = false;  // its upstreams name hosts that do not exist
  std::set<Key> changed;
  int renames = 0;  // of its route for all categories; each moves the queues, as `config apply --move-queued` does
  bool awaits_route = false;  // the operator has not yet added its route for the shared topics
};

/// One target of all machines of a group. Each event that can reach it must arrive at one of them.
struct Destination {
  size_t group = 0;
  TargetKind kind = TargetKind::files;
};

struct Deployment {
  std::vector<Group> groups;
  std::vector<HostPlan> hosts;  // for a replacement or clone, the last one is the new machine
  std::vector<Destination> destinations;
  Accident accident = Accident::none;
  size_t victim = 0;          // host
  int resume_second = 0;      // the time of the snapshot for Accident::resume
  bool old_snapshot = false;  // it is a minute old, instead of some seconds. No machine has a hardware clock
  bool long_files = false;    // the agent rotates no spool file during the faults, so its streams outlast a snapshot
  bool power_cuts = false;
  bool short_timers = false;  // with each seed
  bool wrong_clocks = false;
  bool envelopes = false;  // files and HTTP servers get the id of each event
  bool repairs = false;    // the operator also renames routes, and servers deny requests for a while
  bool defaults = false;   // no key changes how events are acknowledged, kept or sent
  bool presence = false;   // devices with wills come and go (deployment_presence.h)
  size_t restarts = 0;     // of one machine, in a row

  const Group& group_of(size_t host) const { return groups[hosts[host].group]; }
  std::vector<size_t> hosts_of(size_t group) const;
  /// Returns whether events of one group get to another one.
  bool reaches(size_t from, size_t to) const;
  bool sends_to(size_t from, size_t to) const;
  /// Returns whether a group has an upstream to another one, for events or only for the shared topics.
  bool links_to(size_t from, size_t to) const { return sends_to(from, to) || (groups[from].mirrors && to == 0); }
  /// Returns whether the group has the accident.
  bool strikes(size_t group) const { return accident != Accident::none && hosts[victim].group == group; }
  /// Returns whether only one machine of the group runs at a time.
  bool is_one_machine(size_t group) const;
  bool has_sites() const { return groups[0].shares; }
  /// Returns the paths of the shared topics as a deployment of its own, with the same hosts. Its inputs are the
  /// publishers, and its destinations are the durable subscribers.
  Deployment shared_paths() const;
  std::string to_string() const;
};

Deployment random_deployment(Random& random);
/// Lets the edge and the ends of its paths share MQTT topics, and draws their workers and clocks. All else stays as it
/// is, so a seed has the same machines and accident with and without sites. Some deployments get none.
void add_sites(Deployment& plan, Random& random);

/// Draws the envelopes and the repairs. All else stays as it is.
void add_operations(Deployment& plan, Random& random);

/// Resets the drawn settings to their defaults. Also draws a second path, a series of restarts, and moves some
/// accidents to a relay.
void use_defaults(Deployment& plan, Random& random);

/// Adds devices with wills to a deployment with sites.
void add_presence(Deployment& plan, Random& random);

/// Returns the content of queues.json for the latest rename of a host.
std::string queue_decisions_of(const Deployment& plan, size_t host);
/// Returns the TOML of a host.
std::string config_of(const Deployment& plan, size_t host);

inline uint16_t port_of(InputKind kind) {
  return 8000 + static_cast<uint16_t>(kind);
}
/// Returns the host of the servers behind a group.
inline std::string server_of(const Group& group, TargetKind kind) {
  return group.name + "-" + name_of(kind);
}
inline constexpr uint16_t kServerPort = 9000;  // a broker has one port for each host, from this one on

}  // namespace ph::sim
