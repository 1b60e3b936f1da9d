#include "service/link/retained_exchange.h"

#include <algorithm>
#include <map>
#include <numeric>
#include <utility>

#include "codec/event/retained_state.h"

namespace ph::relay {
namespace {

constexpr Duration kAskSendersAfter = 1s;  // combines the requests of several connections
constexpr Duration kActOnNewsAfter = 500ms;
constexpr Duration kCompareChangesEvery = 5min;
constexpr Duration kLateValuesEndAfter = 1s;
constexpr size_t kRequestDigestsMax = 4096;  // with one more origin, they still fit into a frame of 64 KiB
constexpr size_t kMarkSize = event::NodeMark::kSize;

bool lists_mark(ByteView marks, ByteView mark) {
  for (; marks.size() >= kMarkSize; marks.remove_prefix(kMarkSize))
    if (marks.starts_with(mark)) return true;
  return false;
}

}  // namespace

RetainedExchange::RetainedExchange(Options options, port::Loop& loop)
    : options_(options),
      loop_(loop),
      late_timer_(loop.make_timer()),
      ask_timer_(loop.make_timer()),
      news_timer_(loop.make_timer()),
      changes_timer_(loop.make_timer()) {
  if (!options_.state) return;
  repairs_ = options_.state->repairs() + options_.state->raises();
  watch_ = options_.state->watch([this] {
    if (!news_timer_->pending()) news_timer_->start(kActOnNewsAfter, [this] { act_on_news(); });
  });
}

void RetainedExchange::add_route(std::unique_ptr<RouteOffers> route, std::unique_ptr<RouteWills> wills) {
  routes_.push_back(std::move(route));
  wills_.push_back(std::move(wills));
  changes_ = options_.state->changes();
  changes_timer_->start(kCompareChangesEvery, [this] { compare_if_changed(); });
}

/// A full spool or an overloaded broker can drop a retained message while the link stays open.
void RetainedExchange::compare_if_changed() {
  changes_timer_->start(kCompareChangesEvery, [this] { compare_if_changed(); });
  const uint64_t changes = options_.state->changes();
  if (std::exchange(changes_, changes) == changes) return;
  for (const auto& route : routes_) route->compare_if_changed();
}

void RetainedExchange::compare_routes() {
  for (const auto& route : routes_) route->compare();
}

void RetainedExchange::compare_wills() {
  for (const auto& route : wills_) route->compare();
}

void RetainedExchange::return_commands(const std::string& upstream,
                                       const std::optional<link::RetainedRuns>& forgotten_by) {
  for (const auto& route : routes_) route->return_commands(upstream, forgotten_by);
}

void RetainedExchange::stop() {
  watch_.reset();
  news_timer_->cancel();
  changes_timer_->cancel();
  for (const auto& route : routes_) route->stop();
  for (const auto& route : wills_) route->stop();
}

bool RetainedExchange::writing() const {
  return std::ranges::any_of(routes_, &RouteOffers::writing) || std::ranges::any_of(wills_, &RouteWills::writing);
}

/// The datacenter behind a relay is replaced, while the links of the gateways stay open. Only the relay notices that,
/// so it asks them. `passed` keeps the request from circling among sites that relay for each other.
void RetainedExchange::ask_for_summaries(std::string passed) {
  connected_at_ = loop_.now();
  compare_routes();
  compare_wills();
  if (!options_.relays || passed.size() >= event::kPassedNodesMax * kMarkSize) return;
  if (!asking_ || passed.size() < asking_->size()) asking_ = std::move(passed);
  if (ask_timer_->pending()) return;
  ask_timer_->start(kAskSendersAfter, [this] {
    link::RetainedRequest request{.marks = std::exchange(asking_, std::nullopt).value_or(std::string())};
    request.marks += options_.self.text();
    send(peer::pack(request), [&request](ByteView mark) { return !lists_mark(request.marks, mark); });
  });
}

bool RetainedExchange::take(ByteView body) {
  auto request = peer::unpack<link::RetainedRequest>(body);
  if (!request || request->marks.empty() || request->marks.size() % kMarkSize != 0) return false;
  if (!request->is_answer()) {
    if (!lists_mark(request->marks, options_.self.text())) ask_for_summaries(std::move(request->marks));
    return true;
  }
  request->marks.resize(request->marks.size() - kMarkSize);
  if (!request->marks.empty()) {
    pass_back(*request);
    return true;
  }
  for (const auto& route : routes_) {
    if (route->category() == request->category) route->take(request->differing);
    route->take_beaten(request->beaten);
  }
  for (const auto& route : wills_)
    if (route->category() == request->category) route->take(*request);
  if (!request->published_wills.empty()) compare_routes();  // a retained will has replaced a value there
  return true;
}

void RetainedExchange::pass_back(const link::RetainedRequest& request) const {
  send(peer::pack(request), [&request](ByteView mark) { return request.marks.ends_with(mark); });
}

/// Returns true for the origin of the values that this node or its cluster had before the first link.
bool RetainedExchange::entered_here(uint64_t origin) const {
  const auto is_origin = [origin](const NodeId& node) { return link::retained_origin(node.bytes()) == origin; };
  return is_origin(options_.self.id()) ||
         (options_.cluster && std::ranges::any_of(options_.cluster->nodes(), is_origin, &port::Peers::Node::id));
}

void RetainedExchange::answer(const event::Block& summary, link::RetainedPath path) {
  const auto body = event::unwrap_summary(summary);
  const auto theirs = body ? peer::unpack<link::RetainedSummary>(*body) : std::nullopt;
  link::RetainedRequest request{.marks = std::string(event::marks_of(summary)), .category = summary.category};
  // A summary without marks is one of this node, on a route that also has a local target.
  if (!theirs || theirs->totals.size() > link::RetainedSummary::kOriginsMax || request.marks.empty()) return;
  const link::RetainedRuns runs = options_.state->runs();
  size_t size = 0;
  for (const link::RetainedTotal& total : theirs->totals) {
    if (!link::is_digest_size(total.parts) || entered_here(total.origin)) continue;
    const uint64_t known = runs.known_up_to(total.origin).value_or(0);
    if (total.newest <= known) continue;
    link::RetainedDigests own;
    // The values that were published here are in no digest, so of such a run only the versions can be compared.
    if (known == 0) {
      own = options_.state->digests(path, total.origin, total.parts);
      const uint32_t sum = std::accumulate(own.begin(), own.end(), uint32_t{0});
      if (sum == total.sum) continue;
      if (sum == 0) own.clear();
    }
    size += own.size() + 6;
    request.differing.push_back({total.origin, std::move(own), known});
    if (size < kRequestDigestsMax) continue;
    pass_back(request);
    request.differing.clear();
    size = 0;
  }
  if (!request.differing.empty()) pass_back(request);
}

/// Values that changed nothing start no comparison. Otherwise two sites with a lasting difference, such as a value that
/// one of them has no room for, would offer it to each other for ever.
void RetainedExchange::act_on_news() {
  report_beaten();
  const uint64_t repairs = options_.state->repairs() + options_.state->raises();
  if (std::exchange(repairs_, repairs) != repairs) compare_routes();
}

/// Sends each report back along the way of its value.
void RetainedExchange::report_beaten() {
  std::map<std::string, link::RetainedRequest> requests;  // by their marks
  for (const auto& [value, provenance] : options_.state->take_beaten(std::nullopt)) {
    event::Block way;
    if (!event::restore_provenance(*provenance, way) || event::marks_of(way).empty()) continue;
    link::RetainedRequest& request = requests[std::string(event::marks_of(way))];
    request.marks = event::marks_of(way);
    request.beaten.push_back(value);
    if (request.beaten.size() == link::kBeatenValuesPerFrame) pass_back(std::exchange(request, {}));
  }
  for (const auto& [marks, request] : requests)
    if (!request.beaten.empty()) pass_back(request);
}

/// A site is restored while one of its values still waits at a relay. The value gets here after the comparison with
/// that site, and as a message it never goes back there. So the routes compare again when such a backlog has ended.
/// The same goes for a value of this node that waits for the far acknowledgement of a second datacenter: the first one
/// may have lost it meanwhile, and their comparison did not include it.
void RetainedExchange::published_value(Age age) {
  if (routes_.empty() || !connected_at_ || (age.exact && loop_.now() - age.time > *connected_at_)) return;
  late_timer_->start(kLateValuesEndAfter, [this] { compare_routes(); });
}

}  // namespace ph::relay
