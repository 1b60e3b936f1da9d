#include "service/broker/retained_access.h"

#include <functional>
#include <utility>

#include "base/guarded.h"
#include "core/session/retained_order.h"
#include "service/broker/node_indexes.h"
#include "service/broker/publish_results.h"
#include "service/broker/retained_search.h"

namespace ph::broker {
namespace {

/// Returns true if a route that matches the topic has taken the message when it was published, or would take it now.
/// Commands have a path without a provenance. A value that has come through an older release has no stamp, so the next
/// site could not tell whether its own value is newer.
bool routes_may_offer(const session::Message& message) {
  if (message.provenance) return message.stamp.version != 0;
  return session::is_own(message);
}

class SearchForRoutes final : public port::RetainedState::Search {
 public:
  SearchForRoutes(NodeIndexes& indexes, port::Loop& loop, std::vector<std::string> filters,
                  std::function<bool(const session::Message&)> selects)
      : selects_(std::move(selects)),
        origin_(link::node_of_origin(indexes.origin)),
        loop_(loop),
        search_(indexes.retained, std::move(filters)) {}

  bool next(std::vector<port::Message>& found) override {
    std::vector<session::MessagePtr> messages;
    const bool more = search_.next(loop_.now(), messages);
    for (const session::MessagePtr& message : messages) {
      if (!selects_(*message)) continue;
      port::Message& out = found.emplace_back(event_of(*message, loop_.now()));
      out.stamp = session::stamp_of(*message, origin_);
      out.provenance = message->provenance;
    }
    return more;
  }

 private:
  const std::function<bool(const session::Message&)> selects_;
  const uint64_t origin_;
  port::Loop& loop_;
  RetainedStateSearch search_;
};

}  // namespace

RetainedAccess::RetainedAccess(NodeIndexes& indexes, port::Loop& loop) : indexes_(indexes), loop_(loop) {
  const auto tell = guarded(alive_, [this] {
    indexes_.retained.conflicts.rearm();
    watchers_.run();
  });
  indexes_.retained.conflicts.on_news([&loop, tell] { loop.post(tell); });
}

RetainedAccess::~RetainedAccess() {
  indexes_.retained.conflicts.on_news(nullptr);
}

port::ClientWills& RetainedAccess::wills() {
  return indexes_.wills;
}

bool RetainedAccess::compares() const {
  return indexes_.stamps();
}

std::unique_ptr<port::RetainedState::Search> RetainedAccess::search(std::vector<std::string> filters) {
  return std::make_unique<SearchForRoutes>(indexes_, loop_, std::move(filters), routes_may_offer);
}

std::unique_ptr<port::RetainedState::Search> RetainedAccess::search_commands(
    std::vector<std::string> filters, link::RetainedPath path, std::optional<link::RetainedRuns> forgotten_by) {
  return std::make_unique<SearchForRoutes>(
      indexes_, loop_, std::move(filters), [path, runs = std::move(forgotten_by)](const session::Message& message) {
        return message.stamp && message.path == path.with_bucket(link::retained_bucket(message.topic)) &&
               (!runs || runs->has_forgotten(message.stamp));
      });
}

link::RetainedDigests RetainedAccess::digests(link::RetainedPath path, std::optional<uint64_t> origin,
                                              size_t parts) const {
  return indexes_.retained.digests(path, origin, parts);
}

link::RetainedRuns RetainedAccess::runs() const {
  return indexes_.retained.runs();
}

uint64_t RetainedAccess::repairs() const {
  return indexes_.retained_counters.retained_repaired.get();
}

uint64_t RetainedAccess::raises() const {
  return indexes_.retained.conflicts.raises();
}

uint64_t RetainedAccess::changes() const {
  return indexes_.retained.changes() + indexes_.retained.removals();
}

std::vector<port::RetainedState::Beaten> RetainedAccess::take_beaten(std::optional<link::RetainedPath> subscription) {
  return indexes_.retained.conflicts.take_beaten(subscription, loop_.now());
}

void RetainedAccess::raise(ByteView topic, const link::BeatenValue& report, Instant reported) {
  indexes_.retained.raise(topic, report.stamp(), winner_of(report, reported));
}

RetainedStamp RetainedAccess::next_stamp(ByteView topic) {
  return compares() ? indexes_.retained.next_stamp(topic, indexes_.origin, loop_.wall_now()) : RetainedStamp();
}

}  // namespace ph::broker
