// ExclusiveTable: the exclusive subscriptions of a cluster, as the regular table "exclusive/<filter>". A row names a
// session and its node. Owned by the event plane's loop. While the tables are not shared, every request is granted.
//
// SUBSCRIBE waits for the row. Everything else is repaired in the background by comparing rows and local sessions:
//   a local session has the filter; the row is missing or names another node     write the row
//   a local session has the filter; the row names another session                revoke the subscription
//   the row names this node; the subscription has ended                          delete the row
//   the row names this node without the session, or a node that is not up        delete the row after kOrphanTime
#pragma once

#include <deque>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>

#include "port/exclusive_claims.h"
#include "port/peers.h"
#include "store/table/table_store.h"

namespace ph::tables {

struct ExclusiveCounters {
  uint64_t exclusive_taken = 0;
  uint64_t exclusive_no_quorum = 0;
  uint64_t exclusive_limit = 0;
  uint64_t exclusive_revoked = 0;

  using Self = ExclusiveCounters;
  static constexpr MetricFamily kRefused{"exclusive_refused_total",
                                         "Exclusive subscriptions that the cluster refused or ended.", "reason"};
  static constexpr Metric<Self> kMetrics[] = {
      PH_METRIC(exclusive_taken, kRefused, "taken"), PH_METRIC(exclusive_no_quorum, kRefused, "no_quorum"),
      PH_METRIC(exclusive_limit, kRefused, "limit"), PH_METRIC(exclusive_revoked, kRefused, "revoked")};
};
static_assert(all_declared<ExclusiveCounters>());

class ExclusiveTable final : public port::ExclusiveClaims {
 public:
  static constexpr Duration kOrphanTime = 60s;  // longer than a session move, a restart or a failover
  static constexpr size_t kRowsMax = 100'000;
  static constexpr size_t kUserBytesMax = 1024UL * 1024;  // of the rows of one user
  static constexpr size_t kNameBytesMax = 1024;           // of filter, session key and user together
  static constexpr size_t kWaitingMax = 4096;             // requests

  ExclusiveTable(port::Loop& loop, port::Peers& peers, table::TableStore& tables);

  void request(std::string filter, std::string session, std::string user, Granted done) override;
  void hold(std::string filter, std::string session, std::string user, std::function<void()> revoke) override;
  void release(std::string filter, bool moves) override;
  const ExclusiveCounters& counters() const { return counters_; }

 private:
  struct Holder {
    std::string session;
    std::string user;
    std::function<void()> revoke;  // null: the session has only requested the filter
  };
  struct Request {
    std::string filter;
    std::string session;
    std::string user;
    Instant deadline{};
    Granted done;
  };
  /// A row.
  struct Claim {
    std::string session;  // empty: the row is unreadable
    std::string node;
    std::string user;
    std::optional<Instant> orphaned;
    bool ended = false;  // the subscription has ended on this node
  };
  enum class Repair : uint8_t { none, write, remove, revoke };

  void read(const std::string& key);
  void admit(Request request);
  void pump();
  void decide(Request request);
  Result<table::Transaction> claim(const std::string& filter, const std::string& session,
                                   const std::string& user) const;
  Repair repair_for(const std::string& filter) const;
  void repair(const std::string& filter);
  void review();

  port::Loop& loop_;
  port::Peers& peers_;
  table::TableStore& tables_;
  std::map<std::string, Holder> holders_;  // by filter
  std::map<std::string, Claim> claims_;    // by filter
  std::map<std::string, size_t> user_bytes_;
  std::deque<Request> waiting_;
  std::set<std::string> to_repair_;
  size_t deciding_ = 0;
  size_t repairing_ = 0;
  ExclusiveCounters counters_;
  std::unique_ptr<port::Timer> timer_;
  std::shared_ptr<void> watch_;
};

}  // namespace ph::tables
