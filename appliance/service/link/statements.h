// Statements: the signed statements by which other nodes name the relays of their events (docs/peer_identity.md). A
// receiver asks them whether a sender carries an origin, and a relay passes them on. Owned by the event paths of a node
// with TLS, on the event plane's loop.
//
// A signature is verified once. After that, only the standing of its certificate is looked at: each minute, and after
// each reload or revocation. A statement that has expired stays, so that its node id keeps its name, and so that a
// later revocation still stops its events.
//
// Store, u/statement/<16 bytes of the origin><name of the relay>:
//   u8 version 1, sized name of the origin, u8 role, sized path (port/signatures.h), sized body of the frame
// Bounds: kOfNameMax statements of one certificate name, and kBytesMax of all. Beyond them, the oldest one that is not
// valid goes first. A name then displaces its own valid ones, but never those of another name: its new one is refused.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <string_view>
#include <unordered_map>
#include <utility>
#include <vector>

#include "base/ids.h"
#include "base/metrics.h"
#include "base/result.h"
#include "port/keyed_store.h"
#include "port/loop.h"
#include "port/signatures.h"
#include "service/link/request_desk.h"
#include "store/commit/committer.h"

namespace ph::relay {

struct StatementStats {
  uint64_t statements = 0;
  uint64_t statements_checked = 0;
  uint64_t statements_refused = 0;
  uint64_t statements_displaced = 0;

  using Self = StatementStats;
  static constexpr Metric<Self> kMetrics[] = {
      PH_METRIC(statements, {"receiver_statements", "Stored statements by which origins name their relays."}),
      PH_METRIC(statements_checked, {"receiver_statements_checked_total", "Statements whose signature was checked."}),
      PH_METRIC(statements_refused,
                {"receiver_statements_refused_total", "Statements that were not valid, or had no room."}),
      PH_METRIC(statements_displaced,
                {"receiver_statements_displaced_total", "Statements deleted to make room for newer ones."}),
  };
};
static_assert(all_declared<StatementStats>());

class Statements {
 public:
  static constexpr std::chrono::seconds kLife = std::chrono::days(90);
  /// A statement with the same certificates is ignored unless it is newer by this time. So a gateway that restarts
  /// often costs the nodes on its path no arithmetic.
  static constexpr std::chrono::seconds kNewerBy = std::chrono::days(1);
  static constexpr size_t kOfNameMax = 128;
  static constexpr size_t kBytesMax = 32UL << 20;  // of the bodies, which have about 600 bytes
  static constexpr size_t kRefusedMax = 8000;      // hashes of each sender, and twice as many of all
  static constexpr size_t kKnownMax = 8000;        // hashes in a HELLO; further statements are sent again
  static constexpr size_t kCarriersMax = 64;       // of one origin, over all its paths

  using Standing = port::Signatures::Standing;
  struct Held {
    NodeId origin;
    std::string carrier;
    port::Signatures::Signer signer;
    uint64_t made = 0;  // Unix seconds
    std::string body;
    uint64_t hash = 0;
    uint64_t serial = 0;  // increases with each statement that is taken
    Standing standing = Standing::untrusted;
  };
  /// The result of the statements for the events of one origin that one relay brings.
  struct Proof {
    std::string_view name;          // of the origin; empty: there is no proof
    const Held* revoked = nullptr;  // of the origin, or of a relay on its way
  };
  /// Returns true if a certificate may sign for a node id.
  using Admits = std::function<bool(const NodeId& origin, const port::Signatures::Signer& signer)>;
  /// Returns true if the word of a sender about this origin counts without a statement.
  using Trusted = std::function<bool(const NodeId& origin)>;

  /// The referenced objects outlive this one.
  struct Parts {
    NodeId self;
    std::string name;
    port::Loop& loop;
    port::KeyedStore& store;
    commit::Committer& committer;
    std::unique_ptr<port::Signatures> signatures;
    const RequestDesk& desk;  // for its count of changes
    size_t bytes_max = kBytesMax;
  };
  explicit Statements(Parts parts);
  /// Errors: of the store.
  Result<> load();
  const Parts& parts() const { return parts_; }
  StatementStats stats() const;

  // For the receiver. Results that refer to a statement are valid until the next take().
  /// Sets the rule for certificates; null admits all. Call it again when its answers may have changed.
  void set_admits(Admits admits);
  /// Checks and stores the body of a STATEMENT from the peer with this name. Returns false if it is refused. The record
  /// becomes durable no later than the events that follow it, because groups are committed in order.
  bool take(const std::string& sender, ByteView body, const Trusted& trusted);
  Proof proof(std::string_view carrier, const NodeId& origin);
  /// Returns the name that has signed for a node id; empty if none has.
  std::string_view name_of(const NodeId& origin) const;
  bool any_revoked();
  bool is_carrier(std::string_view name) const { return by_carrier_.contains(name); }
  /// Returns the value of Hello::statements for the peer with this name.
  std::string known_of(const std::string& sender);
  bool has_refused(const std::string& sender) const { return refused_.contains(sender); }

  // For the senders.
  /// Returns the statement that was taken next after the one with this serial; null if there is none.
  const Held* after(uint64_t serial) const;
  /// Returns the statements of an origin, behind those of the relays that they lead to.
  std::vector<const Held*> chain_of(const NodeId& origin) const;
  /// Each runs after a statement was taken. The key is the owner, which removes its entry.
  std::map<const void*, std::function<void()>> watchers;

 private:
  using Index = std::map<std::string, std::map<uint64_t, const Held*>, std::less<>>;  // by a name, then by serial
  /// The relays that carry an origin, each with the revoked statement on the way to it, or null.
  using Carriers = std::map<std::string_view, const Held*>;

  std::string refusal(const std::string& sender, ByteView body, const Trusted& trusted);
  std::string store(Held fresh, const Trusted& trusted);
  bool make_room(const Held& fresh, port::WriteBatch& entries);
  const Held& insert(Held held);
  void erase(const Held& held, port::WriteBatch& entries);
  std::vector<const Held*> of_origin(const NodeId& origin) const;
  Carriers carriers_of(const NodeId& origin) const;
  Standing judge(const Held& held) const;
  void follow_trust();
  void review();

  const Parts parts_;
  Admits admits_;
  std::map<std::pair<NodeId, std::string>, Held> held_;  // by origin and carrier
  std::map<uint64_t, const Held*> by_serial_;
  Index by_name_;
  Index by_carrier_;
  std::unordered_map<NodeId, Carriers> carriers_;      // a cache, for origins with statements
  std::map<std::string, std::set<uint64_t>> refused_;  // hashes, by sender; until the trust of this node changes
  size_t refused_count_ = 0;
  size_t bytes_ = 0;
  size_t revoked_ = 0;
  uint64_t serial_ = 0;
  uint64_t trust_changes_;  // of the desk, at the last review
  std::unique_ptr<port::Timer> timer_;
  StatementStats stats_;
};

}  // namespace ph::relay
