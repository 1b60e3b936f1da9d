// Succession: knows which node manages the fleet, and sends this node's requests there. It stores the newest takeover,
// and exchanges it with the receivers of this node (core/fleet/docs/takeover.md). Event plane's loop.
//
// The row x/m/takeover is a TakeoverRow, in the encoding of records.h.
#pragma once

#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "core/fleet/takeover.h"
#include "service/fleet/jobs.h"
#include "service/fleet/member_host.h"
#include "service/fleet/records.h"

namespace ph::fleet {

/// The way to a receiver: an upstream, or else a connection that carries only requests.
struct Path {
  std::string upstream;
  std::vector<std::string> addresses{};  // only without an upstream

  bool empty() const { return upstream.empty() && addresses.empty(); }
  auto operator<=>(const Path&) const = default;
};

/// The meaning of the newest takeover for one node.
struct Following {
  bool manages = false;
  bool stands_by = false;           // it is a further datacenter, or a former manager
  Path to_manager;                  // empty: it has no manager
  std::vector<std::string> former;  // its upstreams that lead to former managers
  bool operator==(const Following&) const = default;
};

class SuccessionHost {
 public:
  virtual ~SuccessionHost() = default;

  virtual const settings::Settings& in_use() const = 0;
  /// Returns true for the name of this node, or of a member of its cluster.
  virtual bool is_here(const std::string& name) const = 0;
  virtual bool connected(const std::string& upstream) const = 0;
  /// Returns the addresses of the manager whose rows this node has copied last.
  virtual std::vector<std::string> copied_from() const = 0;
  /// `done` runs once, and never inside the call.
  virtual void ask(const Path& path, link::Ask ask, Way way, link::OnAnswer done) = 0;
  /// Runs when the takeover or Succession::following() has changed.
  virtual void followed() = 0;
};

struct TakeoverRow {
  std::string bytes;      // a SignedTakeover, which was verified before it was stored
  uint64_t learnt = 0;    // by the clock of this node
  bool returned = false;  // a former manager has answered since
  PH_FIELDS(bytes, learnt, returned)
  bool operator==(const TakeoverRow&) const = default;
};

class Succession {
 public:
  /// The arguments outlive this object. It does not use `host` before configure().
  Succession(SuccessionHost& host, table::TableStore& tables, const port::Crypto& crypto, const Jobs& jobs);

  /// Call it at the start, and after each change of the settings.
  void configure();
  /// Call it once a second.
  void tick();
  /// Answers a request of the kind kTakeoverAsk.
  void serve(const link::Ask& ask, const link::OnAnswer& done);
  /// Verifies a SignedTakeover, and follows it unless the node has the same or a newer one. Errors: fleet.*
  void offer(const std::string& bytes, const MemberHost::Done<>& done);
  /// Stores the takeover that the node follows. tick() repeats a write that has failed.
  void store(table::Done done);
  /// Sends a request to the manager. If a takeover replaces that manager before its answer, the answer is discarded.
  void ask_manager(link::Ask ask, Way way, link::OnAnswer done);

  const Following& following() const { return following_; }
  const std::optional<Takeover>& takeover() const { return takeover_; }
  uint64_t serial() const { return takeover_ ? takeover_->serial : 0; }
  WallTime learnt() const { return from_unix_ms(static_cast<int64_t>(row_.learnt)); }
  /// Returns true while events for the former managers are dropped although there is room for them.
  bool drops_queued() const { return takeover_ && takeover_->drop_queued && !row_.returned; }
  /// Returns [fleet] with the upstream to the present manager, and without [fleet.manager] unless the node acts as one.
  const settings::Fleet& options() const { return options_; }

 private:
  struct Contact {
    std::optional<Instant> asked;  // nullopt: the next tick asks
    bool asking = false;
    bool connected = false;
    bool refused = false;    // its last answer was a refusal
    bool outdated = false;   // its last answer had a lower serial
    unsigned strangers = 0;  // requests without a certificate since the last link
  };

  void load();
  void save();
  void follow(Takeover takeover, TakeoverRow row);
  void renew(bool news);
  std::vector<Path> paths() const;
  Duration pause(const Path& path, const Contact& contact, bool manager_lost) const;
  void exchange(const Path& path, Way way);
  void take_news(const Path& path, uint64_t sent, const link::Answer& answer);

  SuccessionHost& host_;
  table::TableStore& tables_;
  const port::Crypto& crypto_;
  const Jobs jobs_;
  std::optional<Takeover> takeover_;
  TakeoverRow row_;
  Following following_;
  settings::Fleet options_;
  std::map<Path, Contact> contacts_;
  Instant linked_at_;  // when any upstream was last connected
  bool unsaved_ = false;
  bool saving_ = false;
  std::shared_ptr<void> watch_;
};

}  // namespace ph::fleet
