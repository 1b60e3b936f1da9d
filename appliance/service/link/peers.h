// Peers: the rights of the nodes that send events to this one, and the certificate that each node id belongs to. Owned
// by the event plane's loop. The link server uses it for each HELLO, the intake for each block. Only links under TLS
// have one: without a certificate the name of a peer is not verified.
//
// The events of a node are recognized by its node id, and an event that arrives twice is dropped. If a peer could use
// the node id of another node, the events of that node would be dropped as duplicates of forged ones. Therefore:
//   - The first certificate name that uses a node id owns it. A renewed certificate has the same name and keeps it. A
//     rule with `node_id` overrides this, for example after a node was renamed.
//   - A peer may relay an origin if that origin has signed a statement for it (statements.h), or if `relays` trusts it.
//     Any other event is stored under the identity of that peer (EventPlacer::adopt).
//
// As soon as one table has `categories` or `topics`, a node without a table may send nothing of its own. Its link
// stays, because a second datacenter needs it for revocations, and a relay for plans and for the events of listed
// nodes. An event has to pass the tables of both its sender and its origin, so that a detour over a relay gains
// nothing.
//
// Store, p/<16 bytes of the node id>: u8 version 1, sized certificate name, varint last HELLO (Unix seconds, updated
// once a day). Bound: kIdsPerName ids for each name; the one that was used longest ago is removed.
// docs/peers.md explains the rules.
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <string_view>
#include <unordered_map>
#include <vector>

#include "base/ids.h"
#include "base/result.h"
#include "codec/event/block.h"
#include "port/keyed_store.h"
#include "port/loop.h"
#include "port/network.h"
#include "port/tallies.h"
#include "service/link/peer_rules.h"
#include "service/link/request_desk.h"
#include "service/link/statements.h"
#include "store/commit/committer.h"

namespace ph::relay {

class Peers {
 public:
  static constexpr size_t kIdsPerName = 16;
  static constexpr size_t kWithoutRoleMax = 20;  // names; a further one is listed when one of them has left the list
  static constexpr Duration kWithoutRoleFor = std::chrono::minutes(5);  // after the last refusal

  /// Without `desk`, no key is revoked. Without `statements`, only `relays` lets a peer relay.
  Peers(std::vector<PeerRule> rules, port::Loop& loop, port::KeyedStore& store, commit::Committer& committer,
        const RequestDesk* desk = nullptr, Statements* statements = nullptr);
  ~Peers();
  /// Reads the owners of node ids. Errors: of the store, relay.peers_newer.
  Result<> load();
  /// Replaces the rules. They apply to connected peers from their next event on.
  void configure(std::vector<PeerRule> rules);
  /// Changes with the rules and revocations. An open link must then ask refusal() again.
  uint64_t revision() const { return revision_ + (desk_ ? desk_->revocation_changes : 0); }

  /// Returns the reason why the certificate of a peer is not that of a permitted node; empty if it is.
  std::string refusal(const port::Peer& peer);
  /// Returns the reason why a peer may not open a link with this node id; empty if it may. The peer then owns the id.
  std::string refusal(const NodeId& node, const port::Peer& peer);
  /// Returns true if the word of `sender` about `origin` counts without a statement: it is that node, or has `relays`.
  bool trusts(const NodeId& sender, const NodeId& origin) const;
  /// Returns true if a block keeps its identity when `sender` brings it.
  bool may_relay(const NodeId& sender, const event::Block& block) const;
  /// Tells whether `sender` may pass on the reports and tallies of an origin that calls itself `name`.
  port::TallySink::Permit may_speak_for(const NodeId& sender, const NodeId& origin, std::string_view name) const;
  /// Returns null if this node checks none.
  Statements* statements() const { return statements_; }
  /// Returns true if a peer may pass on the requests of the node with this name.
  bool may_ask_for(const port::Peer& peer, std::string_view origin) const;
  /// Returns true unless the sender's own table has `categories` without this one.
  bool may_send(const NodeId& sender, std::string_view category) const;
  /// Returns true if the tables of sender and origin permit the category of a block, and the origin is not revoked. A
  /// message that lacks a table is denied by may_publish() instead, so that it delays only its own topic.
  bool may_send(const NodeId& sender, const event::Block& block) const;
  /// Returns false if may_send() and may_publish() are always true.
  bool restricts() const { return restricts_ || any_revoked(); }
  /// Returns true if the sender is a relay, and the origin decides whether it may send a block: by its revocation, or
  /// by its table if the relay has no restriction of its own.
  bool origin_decides(const NodeId& sender, const event::Block& block) const;
  /// Returns the certified name of the node where a block from `sender` has entered: the sender's own, the one in its
  /// statement, or the one that a trusted relay has verified. Empty if that relay brings none. The result may refer to
  /// the block.
  std::string_view certified_name(const NodeId& sender, const event::Block& block) const;
  /// Returns true if the grants of `topics` let `sender` bring this block as a message. `topic` is the one on the link,
  /// before any template of this node.
  bool may_publish(const NodeId& sender, const event::Block& block, std::string_view topic) const;
  /// Likewise for certified names: `origin` has published, and `sender`, which may be the same, has brought it here.
  bool grants_topic(std::string_view sender, std::string_view origin, std::string_view topic) const;
  /// A self-test has the word "self-test" in its category where its route has a wildcard. Returns a category of that
  /// route which the sender may send; empty if there is none.
  std::string test_category(const NodeId& sender, const event::Block& test) const;
  /// Returns the certificate name that owns the id; empty if none does.
  std::string_view owner(const NodeId& node) const;
  /// Returns the name that a rule's `node_id` gives to the id, or else owner(), or else the name in its statements.
  std::string_view name_of(const NodeId& node) const;
  /// Returns true if a message that has entered at the node of this name may become a command under this topic.
  bool may_command(std::string_view name, std::string_view topic) const;
  /// Returns true if a node other than the one of this name may get commands under this topic.
  bool commands_others(std::string_view name, std::string_view topic) const;
  /// Returns the names of the certificates that were recently refused because they have no role. A name leaves the list
  /// when a rule names it, or when it connects with a role.
  std::vector<std::string> without_role() const;
  /// Notes a denied block for without_table() or revoked_origins(), if that is the reason.
  void note_denial(const NodeId& sender, const event::Block& block);
  /// Returns the names of the nodes whose events were recently denied because no table matches them.
  std::vector<std::string> without_table() const;
  /// Returns the revoked nodes, each as "NAME with the node id ID", because of which events were recently denied.
  std::vector<std::string> revoked_origins() const;
  /// Returns null if no rule matches the name.
  const PeerRule* rule_of(std::string_view name) const { return rules_.find(name); }

 private:
  struct Owner {
    std::string name;
    int64_t seen = 0;                // Unix seconds
    const PeerRule* rule = nullptr;  // the rule for the name; null: none
    bool edge = false;               // the role of its last certificate
  };
  /// The names and tables that decide about a block.
  struct Parties {
    std::string_view sender;
    std::string_view origin;  // empty: a relay brings no name
    const PeerRule* of_sender = nullptr;
    const PeerRule* of_origin = nullptr;

    /// Returns the name that would need a table; empty if none does.
    std::string_view unlisted() const;
  };
  Parties parties_of(const NodeId& sender, const event::Block& block) const;
  Statements::Proof proof_of(const NodeId& sender, const NodeId& origin) const;
  Statements::Proof proof_of(const NodeId& sender, const event::Block& block) const;
  const Statements::Held* revocation_of(const NodeId& sender, const event::Block& block) const;
  bool any_revoked() const { return statements_ && statements_->any_revoked(); }
  void review_statements();
  std::string_view assigned_name(const NodeId& node) const;
  bool named(std::string_view name) const;
  void own(const NodeId& node, const std::string& name);
  void remove_oldest(const NodeId& kept, const std::string& name, port::WriteBatch& entries);

  PeerRules rules_;
  uint64_t revision_ = 0;
  bool restricts_;  // any rule has categories or topics
  port::Loop& loop_;
  port::KeyedStore& store_;
  commit::Committer& committer_;
  const RequestDesk* const desk_;
  Statements* const statements_;
  std::unordered_map<NodeId, Owner> owners_;
  std::map<std::string, std::string_view> fixed_names_;  // of the rules with `node_id`, by that id
  std::map<std::string, Instant> without_role_;          // the time of the last refusal
  std::map<std::string, Instant> without_table_;         // likewise, and with the same limits
  std::map<std::string, Instant> revoked_;               // likewise
};

}  // namespace ph::relay
