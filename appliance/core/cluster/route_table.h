// RouteTable: the sessions and subscriptions of all nodes. Each node writes its own rows and has a copy of the others'.
// Node 0 is this one. Pure; owned by the hub (service/cluster/docs/routing.md).
//
//   key                     value
//   "f" filter              empty: memory sessions of the node subscribe to the filter
//   "l" uid                 one byte, topics::MemberState: a member of shared groups is busy or stalled; never stored
//   "s" uid (8 bytes)       peer::SessionValue: a session, or the forwarding record of one that has left the node
//   "s" uid filter          peer::SubscriptionValue: subscription of a durable session, or shared subscription
//
// Rows of other kinds are kept and ignored. Rows may arrive in any order.
//
// A node needs most memory sessions of other nodes only if their clients connect to it. Such a session stays *packed*:
// it has its row and an entry in PackedSessions. It gets its SessionRow and ClientRows when find_client() or another
// row names it.
#pragma once

#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <string>
#include <unordered_map>
#include <vector>

#include "codec/peer/packets.h"
#include "core/cluster/filter_summary.h"
#include "core/cluster/packed_sessions.h"
#include "core/cluster/row_map.h"
#include "core/mqtt_topics/filter_index.h"
#include "core/mqtt_topics/shared_group.h"

namespace ph::cluster {

inline constexpr uint32_t kSelf = 0;
inline constexpr uint32_t kNoNode = UINT32_MAX;

std::string filter_row_key(ByteView filter);
std::string session_row_key(uint64_t uid, ByteView filter = {});
peer::Row load_row(uint64_t uid, topics::MemberState state);

inline bool same_owner(ByteView a, ByteView b) {
  return a == b || a.empty() || b.empty();
}

struct ClientRows;

struct SessionRow : peer::SessionValue {
  uint32_t node = kSelf;
  uint32_t to_node = kNoNode;  // of `to`
  uint64_t uid = 0;
  bool durable = false;
  uint32_t worker = 0;  // that has the session, if it is on this node

  bool moved() const { return !to.empty(); }

 private:
  friend class RouteTable;
  uint64_t handle_ = 0;           // unique over all nodes
  ClientRows* client_ = nullptr;  // null: only subscriptions have arrived
  std::vector<topics::SharedGroup*> groups_;
  topics::MemberState state_ = topics::MemberState::offline;  // in these groups
  uint32_t subscriptions_ = 0;
  uint32_t slot_ = 0;  // place among the recipients of the search `search_`
  uint64_t search_ = 0;
};

/// The place of a session, or the next node on the way there.
struct Location {
  SessionRow* row = nullptr;  // null: there is no session
  uint32_t node = kNoNode;
  uint64_t stamp = 0;
};

/// The node to which this node has last sent a message for a session key, and the stamp of the session then.
struct LastDelivery {
  uint32_t last_node = kNoNode;
  uint64_t last_stamp = 0;
};

/// The rows with one session key.
struct ClientRows : LastDelivery {
  std::vector<SessionRow*> rows;
};

/// The rows of one node.
struct NodeRows {
  std::string name;
  RowMap rows;
  std::map<uint64_t, SessionRow> sessions;  // by uid; without the packed ones
  uint64_t version = 0;
  uint64_t digest = 0;
  uint32_t copy = 0;  // increases when a complete copy begins; rows with another value are removed at its end
  bool reachable = false;
  uint64_t routes = 0;
  uint64_t durable = 0;  // rows of durable sessions and forwarding records
  uint64_t present = 0;  // sessions without forwarding records,
  uint64_t online = 0;   // and those with a connection
};

class RouteTable {
 public:
  struct Search {
    ByteView topic;
    uint8_t qos = 0;
    bool retain = false;
    const SessionRow* publisher = nullptr;
    bool copy_per_filter = false;  // for overlapping subscriptions of one session
    topics::SharedStrategy strategy{};
    uint64_t event = 0;  // if not 0, selects the members of groups, so that all nodes select the same ones
  };
  struct Matches {
    uint64_t nodes = 0;                       // mask of the nodes with memory sessions
    std::vector<peer::Recipient> recipients;  // durable sessions, and one member of each group
  };

  RouteTable(const std::vector<std::string>& names, FilterSummary& summary);

  uint32_t size() const { return static_cast<uint32_t>(nodes_.size()); }
  NodeRows& node(uint32_t number) { return nodes_[number]; }
  /// Returns kNoNode for an unknown name.
  uint32_t number_of(ByteView name) const;
  /// Changes the name of a node, or adds the node size(). An empty name leaves the number unused.
  void set_name(uint32_t number, std::string name);

  static bool valid(const peer::Row& row);
  /// Writes or removes a valid row. Returns whether the table has changed.
  bool apply(uint32_t node, const peer::Row& row);
  /// Adds the filters of the memory sessions of one node to another one.
  void copy_filters(uint32_t from, uint32_t to);
  void set_reachable(uint32_t node, bool reachable);
  /// Adds or removes a worker with memory sessions for the filter. Returns whether any worker has some.
  bool set_worker(ByteView filter, uint32_t worker, bool present);
  /// Returns the keys of sessions with changed rows since the last call, except for packed ones.
  std::vector<std::string> take_changed() { return std::exchange(changed_, {}); }
  /// Packs the session of the key again if possible, as after a takeover. Pointers to its rows become invalid.
  void repack(const std::string& key);

  /// Returns null for a packed session, too.
  SessionRow* find_session(uint32_t node, uint64_t uid);
  /// Returns the session that the key of a valid row belongs to; null: none.
  SessionRow* session_of(uint32_t node, ByteView row_key);
  ClientRows* find_client(const std::string& key);
  /// Returns the session of the key on this node; null: none.
  SessionRow* local(const std::string& key);
  /// Returns whether the row is a forwarding record that the rows of the session's next node have replaced.
  bool superseded(const SessionRow& row) const;
  /// Returns the node that gets messages for the session. While it moves, that is the node which it has left.
  Location next_hop(const ClientRows* client, ByteView owner) const { return latest(client, owner, false); }
  /// Returns the node that has the session, or that it moves to.
  Location holder(const ClientRows* client, ByteView owner) const { return latest(client, owner, true); }

  Matches match(const Search& search, Random& random);
  /// Selects a member of one shared group; nullopt: it has none.
  std::optional<peer::Recipient> choose(ByteView group, const Search& search, Random& random);
  topics::Demand demand(ByteView group, topics::SharedStrategy strategy);
  /// Returns the mask of this node's workers with memory sessions for the topic.
  uint64_t workers(ByteView topic);
  /// Masks of nodes.
  struct Reach {
    uint64_t nodes = 0;
    uint64_t durable = 0;
  };
  /// Returns the nodes that a message may go to. Unlike match(), it selects no member of a group.
  Reach reach(ByteView topic);
  /// Calls `visit` for the filters of all nodes, without their groups, until it returns false.
  void for_each_filter(const std::function<bool(std::string)>& visit) const { index_.for_each_filter(visit); }
  /// Calls `visit` for the filters whose messages have to be stored for one node.
  void for_each_durable_filter(uint32_t node, const std::function<void(ByteView)>& visit);

 private:
  struct Subscriber {
    SessionRow* row = nullptr;
    peer::SubscriptionValue options;
  };
  struct Group {
    topics::SharedGroup selection;
    std::map<uint64_t, Subscriber> members;  // by handle
  };
  struct BySession {
    std::vector<Subscriber> subscribers;  // sorted by handle
    std::vector<std::unique_ptr<Group>> groups;
  };
  /// The routes of one filter.
  struct Routes {
    uint64_t nodes = 0;
    uint64_t workers = 0;
    std::unique_ptr<BySession> sessions;
    bool empty() const { return nodes == 0 && workers == 0 && !sessions; }
  };

  void index_filter(uint32_t node, ByteView filter, bool add);
  void index_subscription(SessionRow& session, ByteView filter, const peer::Row& row, bool add);
  void index_member(BySession& routes, ByteView group, const Subscriber& member, bool add);
  void index_session_row(uint32_t node, const std::optional<peer::Row>& old, const peer::Row& row);
  void index_session(SessionRow& session, peer::SessionValue* value, bool durable);
  SessionRow& add_session(uint32_t node, uint64_t uid);
  void unpack_session(ByteView key);
  ClientRows& add_client(const std::string& key);
  void remove_client(const std::string& key);
  Group* find_group(ByteView group);
  void update_groups(SessionRow& session);
  Location latest(const ClientRows* client, ByteView owner, bool follow) const;
  SessionRow* successor(const SessionRow& row) const;
  std::optional<peer::Recipient> choose(Group& group, const Search& search, Random& random);

  FilterSummary& summary_;
  std::deque<NodeRows> nodes_;
  std::unordered_map<std::string, ClientRows> clients_;  // by key
  PackedSessions packed_;                                // no key of clients_ is here
  // Two generations of keys without rows. A message for an ended session can reach the next one, which needs a fence.
  std::unordered_map<std::string, LastDelivery> ended_[2];
  topics::FilterIndex<Routes> index_;
  std::vector<std::string> changed_;
  uint64_t last_handle_ = 0;
  uint64_t last_search_ = 0;
};

}  // namespace ph::cluster
