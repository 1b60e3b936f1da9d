// RemoteWills: the wills of the clients at other sites. It publishes those of a site whose link has been down for a
// minute, and tells that site when it is back (service/link/docs/link_states.md). Event plane's loop.
//
// Bounds: kBytesMax for all sites, and kSiteBytesMax for one. A further will is left out, and counted.
//
// Store keys: u/will/<origin's node id><u64 target><u64 hash of the route at the origin><u64 id of the will>, with a
// Record. They need no sync, because the sites compare their wills when a link connects.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>

#include "base/metrics.h"
#include "codec/event/retained_state.h"
#include "core/link/retained_digest.h"
#include "port/message_sink.h"
#include "service/events/will_order.h"
#include "store/commit/committer.h"

namespace ph::relay {

struct RemoteWillCounters {
  uint64_t remote_wills = 0;
  uint64_t remote_wills_published = 0;
  uint64_t remote_wills_refused = 0;

  using Self = RemoteWillCounters;
  static constexpr Metric<Self> kMetrics[] = {
      PH_METRIC(remote_wills, {"mqtt_remote_wills", "Wills of clients at other sites."}),
      PH_METRIC(remote_wills_published,
                {"mqtt_remote_wills_published_total", "Such wills that were published, because their link was down."}),
      PH_METRIC(remote_wills_refused, {"mqtt_remote_wills_refused_total", "Such wills that have found no room."}),
  };
};
static_assert(all_declared<RemoteWillCounters>());

class RemoteWills {
 public:
  static constexpr Duration kPublishAfter = 1min;
  static constexpr size_t kBytesMax = size_t{128} << 20;
  static constexpr size_t kSiteBytesMax = size_t{16} << 20;

  RemoteWills(port::Loop& loop, commit::Committer& committer) : loop_(loop), committer_(committer) {}
  /// Errors: of the store.
  Result<> load(port::KeyedStore& store);
  /// Forgets the wills that other {mqtt} targets have brought, unless they wait for their report. A target is a hash of
  /// its route and template.
  void keep_targets(const std::set<uint64_t>& targets);

  /// Keeps a will. `message` is what the target would publish for it.
  void add(uint64_t target, const event::OfferedValue& will, const port::Message& message);
  /// Takes the list in `block`. Returns a request for all wills if their sums differ.
  std::optional<link::RetainedRequest> take(uint64_t target, const event::Block& block, const event::WillList& list);

  struct Site {
    bool connected = false;
    std::function<bool(std::string_view topic)> may_send;  // by the present grants
  };
  struct Node {
    std::function<std::optional<Site>(const NodeId& origin)> site_of;  // nullopt: it is replaced or forgotten
    port::MessageSink& broker;
    std::function<std::optional<port::Message>(const std::string& topic)> retained;
    std::function<void(const link::RetainedRequest&)> answer;
  };
  /// Call it once a second.
  void tick(const Node& node);
  const RemoteWillCounters& counters() const { return counters_; }

 private:
  struct Record {
    uint8_t version = 0;
    std::string marks;  // the way to its site
    std::string category;
    std::string sent_topic;  // before the template
    std::string topic;
    std::string payload;
    std::string properties;
    uint8_t qos = 0;
    bool retain = false;
    bool keeps_command = false;
    uint64_t expiry_seconds_plus_one = 0;
    uint32_t delay = 0;
    bool unreported = false;  // it was published, and its site has not confirmed that
    PH_FIELDS(version, marks, category, sent_topic, topic, payload, properties, qos, retain, keeps_command,
              expiry_seconds_plus_one, delay, unreported)
  };
  struct Will {
    Record record;
    bool published = false;  // in the present outage
  };
  using Wills = std::map<std::string, Will>;  // by store key
  struct Origin {
    Wills wills;
    size_t bytes = 0;
    std::optional<Instant> down_since;
    Instant due = Instant::min();  // of the next will, or of the next report
    unsigned reports = 0;          // since the link is up
  };

  static size_t cost_of(const Record& record);
  void insert(Origin& origin, std::string key, Record record);
  Wills::iterator erase(Origin& origin, Wills::iterator will);
  void write();
  void publish_due(const NodeId& id, Origin& origin, const Site& site, const Node& node, size_t& left);
  void report(Origin& origin, const Node& node);

  port::Loop& loop_;
  commit::Committer& committer_;
  std::map<NodeId, Origin> origins_;
  WillOrder order_;
  size_t bytes_ = 0;
  port::WriteBatch changes_;
  RemoteWillCounters counters_;
  const std::shared_ptr<void> alive_ = std::make_shared<bool>();
};

}  // namespace ph::relay
