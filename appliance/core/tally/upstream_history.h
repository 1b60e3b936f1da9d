// UpstreamHistory: the nodes that one upstream has sent events to. Pure. Format: codec/peer/fields.h.
//
// If another node answers at an address under the same name, the earlier one has lost its data, and its events must
// have arrived or are missing. With another name it may still exist, as behind a load balancer or after a change in
// DNS, so it stays in the list.
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <vector>

#include "core/tally/tally.h"

namespace ph::tally {

struct UpstreamHistory {
  static constexpr size_t kPastMax = 8;  // receivers that are not configured; earlier ones are merged

  struct Contact {
    std::string address;  // empty: not configured
    Receiver receiver;
    std::string former_address{};
    PH_FIELDS(address, receiver, former_address)
    bool operator==(const Contact&) const = default;
  };
  uint64_t number = 0;
  std::vector<std::string> names;  // the present one last
  bool configured = true;
  std::vector<Contact> contacts;
  uint64_t changed_ms = 0;
  uint64_t untraced_periods = 0;  // increases when all events so far may be at a receiver that is not current
  bool uncounted = false;         // such a period goes on: a receiver may acknowledge events that it did not count
  std::vector<uint32_t> runs;     // as in Watermark
  uint64_t added_ms = 0;          // 0: it is one of the first upstreams of this node
  // The upstreams of a sole receiver, as from list_onward():
  std::string onward_node{};
  std::string onward{};
  std::string former_onward{};  // of its predecessor
  PH_FIELDS(number, names, configured, contacts, changed_ms, untraced_periods, uncounted, runs, peer::kMayEnd, added_ms,
            onward_node, onward, former_onward)
  bool operator==(const UpstreamHistory&) const = default;

  void set_addresses(const std::vector<std::string>& addresses);
  void connected(const std::string& address, const Receiver& receiver);
  /// Notes the upstreams that a receiver has named in its HELLO. Call it before connected().
  void note_onward(const std::string& node, ByteView list);
  /// Returns true if a result of list_onward() has this upstream.
  bool is_listed(ByteView list) const;
  /// Tells clones from one node with two addresses. `incarnations`: of the last connection to each address.
  void mark_twins(const std::map<std::string, uint64_t>& incarnations);
  /// Notes that a node has sent or received events without counting them.
  void note_older(const std::string& name);
  bool has_older() const;
  std::vector<Receiver> receivers() const;

 private:
  void add_past(Receiver receiver, std::string address = {});
  void retire(const Receiver& receiver, const std::string& address);
};

struct ConfiguredUpstream {
  std::string name;
  std::vector<std::string> addresses;
  bool used = false;  // it has sent events before
};

/// Returns 4 bytes for the name of each upstream that a node has had since its first start. Empty if there is only one,
/// because its successor then has no doubt.
std::string list_onward(const std::vector<UpstreamHistory>& histories);

/// Gives each upstream a history with its name and addresses. A renamed upstream keeps its own. `self` is the name of
/// this node.
void configure(std::vector<UpstreamHistory>& histories, const std::vector<ConfiguredUpstream>& upstreams,
               const std::string& self);

}  // namespace ph::tally
