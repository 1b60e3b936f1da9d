// Context: the state that the objects of membership share. Only Membership changes the record.
#pragma once

#include "service/members/options.h"

namespace ph::members {

struct Context : Ports {
  Context(Options given, const Ports& ports);

  const Roster& roster() const { return record.roster; }
  /// Returns the row of this node; null if it is in no cluster.
  const Member* self() const { return record.in_cluster() ? roster().find(options.node_name) : nullptr; }
  bool up(const std::string& name) const;
  IsUp is_up() const {
    return [this](const std::string& name) { return up(name); };
  }
  bool is_seed(const std::string& name) const;
  /// Returns the address of a member in the roster. Without a quorum it alternates with the entry in cluster.seeds, so
  /// that an operator can renumber a cluster whose roster cannot change.
  Address address_of(const Member& member) const;
  /// Returns true if the tables have users, rules, bans or API keys.
  bool has_records() const { return !tables.scan(table::kRecordPrefix).empty(); }
  std::string directory() const { return options.data_dir + "/" + kDirectoryName; }
  /// Changes the roster in the tables. `edit` may run several times. Errors: table.*, members.*
  void change(std::function<Result<>(Roster&)> edit, table::Done done);

  Options options;
  Hooks hooks;
  Member identity;             // this node according to its configuration
  std::vector<Member> seeds;   // sorted by name; may include this node
  std::vector<Member> listed;  // cluster.peers without this node
  std::string seed_names;
  std::string sockets;  // short path of directory()
  Record record;
  uint64_t refused = 0;
  const Instant started = loop.now();
};

}  // namespace ph::members
