#include "service/events/route_wills.h"

#include <numeric>
#include <utility>

#include "base/guarded.h"
#include "base/stored_records.h"

namespace ph::relay {
namespace {

constexpr Duration kWillsRetry = 1s;
constexpr size_t kEndedWillsMax = 4096;  // of one block

std::string wills_key(const std::string& category) {
  return stored::prefix("announced_wills") + category;
}

/// If a shop learnt that the host application of Sparkplug is offline, its edge nodes would stop publishing, and the
/// readings of the outage would be lost.
bool is_state_of_host(std::string_view topic) {
  return topic.starts_with("spBv1.0/STATE/") || topic.starts_with("STATE/");
}

}  // namespace

RouteWills::RouteWills(RouteOffers::Route route, NodeId self, port::ClientWills& wills, port::Loop& loop,
                       commit::Committer& committer)
    : route_(std::move(route)),
      self_(self),
      wills_(wills),
      loop_(loop),
      committer_(committer),
      timer_(loop.make_timer()) {}

Result<> RouteWills::load(port::KeyedStore& store) {
  PH_ASSIGN(const auto mark, store.get(wills_key(route_.category)));
  marked_ = mark.has_value();
  return {};
}

void RouteWills::compare() {
  if (stopped_) return;
  if (!watch_) return restart();
  for (const uint64_t id : wills_.list()) changed_.insert(id);
  if (marked_) due_.sum = 0;
  write();
}

void RouteWills::restart() {
  if (stopped_) return;
  watch_ = wills_.watch([this](const std::vector<uint64_t>& ids) {
    for (const uint64_t id : ids)
      if (announced_.contains(id) || wills_.find(id))
        changed_.insert(id);
      else
        changed_.erase(id);
    write();
  });
  const std::vector<uint64_t> all = wills_.list();
  changed_ = {all.begin(), all.end()};
  announced_.clear();
  due_ = {.restarts = marked_};
  write();
}

void RouteWills::take(const link::RetainedRequest& request) {
  if (request.wills_differ) restart();
  if (request.wants_will_sum) compare();
  if (!request.published_wills.empty()) take_published(request.published_wills);
}

/// The receiver repeats its report until the will has ended. So one whose client stays connected ends and begins again.
void RouteWills::take_published(const std::vector<uint64_t>& ids) {
  if (!watch_) restart();
  for (const uint64_t id : ids) {
    wills_.revive(id);
    if (due_.ended.size() == kEndedWillsMax) continue;
    due_.ended.push_back(id);
    if (announced_.erase(id) > 0) changed_.insert(id);
  }
  write();
}

void RouteWills::stop() {
  stopped_ = true;
  watch_.reset();
  timer_->cancel();
}

/// Returns nullopt if the will has ended, or is not for the receivers.
std::optional<event::Block> RouteWills::block_of(uint64_t id) const {
  std::optional<port::ClientWills::Will> will = wills_.find(id);
  if (!will || is_state_of_host(will->message.topic)) return std::nullopt;
  std::optional<event::Block> block = route_.block_of(std::move(will->message));
  if (!block) return std::nullopt;
  return event::wrap_value({.message = std::move(*block), .will = id, .will_delay = will->delay});
}

bool RouteWills::has_room() {
  if (unsent_ && route_.sent(*unsent_)) {
    unsent_.reset();
    window_used_ = 0;
  }
  return window_used_ < RouteOffers::kWindowBytes && route_.has_room();
}

void RouteWills::write() {
  if (stopped_) return;
  const uint64_t before = appended_;
  if ((due_.restarts || !due_.ended.empty()) && has_room())
    append_list({.restarts = std::exchange(due_.restarts, false), .ended = std::exchange(due_.ended, {})});
  std::vector<uint64_t> ended;
  while (!changed_.empty() && ended.size() < kEndedWillsMax && has_room()) {
    const uint64_t id = changed_.extract(changed_.begin()).value();
    std::optional<event::Block> block = block_of(id);
    if (block && announced_.insert(id).second) append(std::move(*block));
    if (!block && announced_.erase(id) > 0) ended.push_back(id);
  }
  if (!ended.empty()) append_list({.ended = std::move(ended)});
  if (due_.sum && changed_.empty() && has_room()) {
    append_list({.sum = std::accumulate(announced_.begin(), announced_.end(), uint64_t{0})});
    due_.sum.reset();
  }
  if (appended_ != before) commit();
  if ((due_.restarts || due_.sum || !due_.ended.empty() || !changed_.empty()) && !timer_->pending())
    timer_->start(kWillsRetry, [this] { write(); });
}

void RouteWills::append_list(const event::WillList& list) {
  event::Block head;
  head.category = route_.category;
  head.accepted_at = loop_.wall_now();
  append(event::wrap_will_list(std::move(head), list));
}

void RouteWills::append(event::Block block) {
  if (appended_ == 0) stream_ = loop_.random().stream_id();
  block.id = {self_, stream_, appended_, appended_ + 1};
  ++appended_;
  Slice encoded(event::encode(block));
  window_used_ += encoded.size();
  unsent_ = route_.log->append(std::move(encoded), 0, loop_.wall_now());
}

/// The blocks need no sync, because the key makes the next run send its own list.
void RouteWills::commit() {
  port::WriteBatch entries;
  if (!std::exchange(marked_, true)) entries.put(wills_key(route_.category), {});
  const commit::Sync sync = entries.empty() ? commit::Sync::later : commit::Sync::awaited;
  ++commits_;
  committer_.request({route_.log}, std::move(entries),
                     guarded(alive_,
                             [this](const Result<>& outcome) {
                               --commits_;
                               if (outcome || stopped_) return;
                               unsent_.reset();
                               window_used_ = 0;
                               timer_->start(kWillsRetry, [this] { restart(); });
                             }),
                     sync);
}

}  // namespace ph::relay
