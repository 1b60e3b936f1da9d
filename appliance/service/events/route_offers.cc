#include "service/events/route_offers.h"

#include <algorithm>
#include <numeric>
#include <utility>

#include "base/guarded.h"
#include "base/hash.h"
#include "base/log.h"
#include "codec/event/retained_state.h"

namespace ph::relay {
namespace {

constexpr Duration kSummaryAfter = 100ms;  // the connections of an upstream open together, and share one summary
constexpr Duration kOffersLookAgain = 250ms;
constexpr Duration kOffersRetry = 1s;
constexpr size_t kDifferencesMax = 16UL * 1024;  // further ones are sent again

}  // namespace

RouteOffers::RouteOffers(Route route, NodeId self, port::RetainedState& state, port::Loop& loop,
                         commit::Committer& committer)
    : route_(std::move(route)),
      self_(self),
      state_(state),
      loop_(loop),
      committer_(committer),
      stream_(loop.random().stream_id()),
      timer_(loop.make_timer()) {}

void RouteOffers::compare() {
  if (!state_.compares()) return;
  summary_due_ = Pass::For::summary;
  schedule(kSummaryAfter);
}

void RouteOffers::compare_if_changed() {
  if (!state_.compares() || summary_due_) return;
  summary_due_ = Pass::For::changed_summary;
  schedule({});
}

void RouteOffers::take_beaten(const std::vector<link::BeatenValue>& values) {
  if (values.empty() || !state_.compares()) return;
  for (const link::BeatenValue& value : values)
    if (reports_.values.size() < link::kBeatenValuesMax) reports_.values[value.stamp()] = value;
  reports_.latest = loop_.now();
  schedule({});
}

void RouteOffers::take(const std::vector<link::RetainedParts>& differing) {
  for (const link::RetainedParts& theirs : differing) {
    const auto found = digests_.find(theirs.origin);
    if (found == digests_.end()) continue;
    const link::RetainedDigests& own = found->second;
    // Digests of another size answer an earlier summary. The last one gets its own answer.
    if (!theirs.digests.empty() && theirs.digests.size() != own.size()) continue;
    for (size_t i = 0; i < own.size(); ++i) {
      const uint32_t other = theirs.digests.empty() ? 0 : theirs.digests[i];
      if (!theirs.digests.empty() && other == own[i]) continue;
      // The receiver has no room or no grant for a value, or a newer one. That would not change if it came again.
      const uint64_t difference = mix_bits(mix_bits(theirs.origin + i) + (uint64_t{own[i]} << 32 | other));
      if (answered_.last.size() < kDifferencesMax) answered_.last.insert(difference);
      if (answered_.before.contains(difference)) continue;
      auto& [parts, above] = wanted_[theirs.origin];
      above = std::min(above, theirs.above);
      parts.resize(own.size());
      parts[i] = true;
    }
  }
  if (!wanted_.empty()) schedule({});
}

void RouteOffers::return_commands(const std::string& upstream, const std::optional<link::RetainedRuns>& forgotten_by) {
  if (upstream != route_.only_link || !state_.compares()) return;
  const bool returns_all = !forgotten_by_ && (return_due_ || is_returning());
  if (!returns_all) forgotten_by_ = forgotten_by;
  return_due_ = true;
  schedule({});
}

void RouteOffers::stop() {
  stopped_ = true;
  timer_->cancel();
}

void RouteOffers::schedule(Duration delay) {
  if (!stopped_ && !writing_ && !timer_->pending()) timer_->start(delay, [this] { step(); });
}

void RouteOffers::begin_pass() {
  Pass& pass = pass_.emplace(Pass());
  if (std::exchange(return_due_, false)) {
    pass.purpose = Pass::For::returned_commands;
    pass.search =
        state_.search_commands(route_.topics, link::RetainedPath::of_subscription(route_.only_link), forgotten_by_);
    return;
  }
  pass.search = state_.search(route_.topics);
  if (!reports_.values.empty()) {
    pass.purpose = Pass::For::beaten_values;
    pass.reports = std::exchange(reports_, {});
  } else if (!wanted_.empty()) {
    pass.purpose = Pass::For::wanted_values;
    pass.wanted = std::exchange(wanted_, {});
  } else {
    pass.purpose = std::exchange(summary_due_, std::nullopt).value_or(Pass::For::summary);
  }
}

void RouteOffers::step() {
  if (!pass_ && wanted_.empty() && reports_.values.empty() && !summary_due_ && !return_due_) return;
  if (unsent_ && route_.sent(*unsent_)) {
    unsent_.reset();
    window_used_ = 0;
  }
  if (!route_.has_room()) return schedule(kOffersRetry);
  // A summary waits for the earlier blocks, so a link that breaks often does not add one to its backlog each time.
  if (unsent_ && (!pass_ || window_used_ >= kWindowBytes)) return schedule(kOffersLookAgain);
  if (!pass_) begin_pass();
  const bool sums = pass_->purpose == Pass::For::summary || pass_->purpose == Pass::For::changed_summary;
  if (pass_->found.empty() && pass_->search) {
    pass_->found_at = loop_.now();
    if (!pass_->search->next(pass_->found)) pass_->search.reset();
  }
  const uint64_t before = appended_;
  if (pass_->purpose == Pass::For::beaten_values)
    raise_beaten();
  else
    sums ? summarize() : append_values();
  if (pass_->found.empty() && !pass_->search) {
    if (sums) append_summary();
    pass_.reset();
  }
  appended_ == before ? schedule({}) : commit();
}

void RouteOffers::raise_beaten() {
  const auto& [values, reported] = pass_->reports;
  for (const port::Message& message : std::exchange(pass_->found, {}))
    if (const auto report = values.find(message.stamp); report != values.end())
      state_.raise(message.topic, report->second, reported);
}

void RouteOffers::summarize() {
  for (port::Message& message : std::exchange(pass_->found, {})) {
    const auto block = route_.block_of(std::move(message));
    if (!block) continue;
    const uint32_t bucket = link::retained_bucket(block->topic);
    Covered& covered = pass_->covered[block->stamp.origin];
    covered.hashes.emplace_back(bucket, link::retained_hash(block->stamp, bucket));
    covered.newest = std::max(covered.newest, block->stamp.version);
  }
}

void RouteOffers::append_summary() {
  std::map<uint64_t, link::RetainedDigests> fresh;
  for (const auto& [origin, covered] : pass_->covered) {
    link::RetainedDigests& digests = fresh[origin];
    digests.resize(link::digest_parts(covered.hashes.size()));
    for (const auto& [bucket, hash] : covered.hashes) digests[bucket % digests.size()] += hash;
  }
  const bool only_changes = pass_->purpose == Pass::For::changed_summary;
  if (only_changes && fresh == digests_) return;
  digests_ = std::move(fresh);
  wanted_.clear();  // their sizes are those of the previous summary
  answered_ = {.before = only_changes ? std::move(answered_.last) : std::set<uint64_t>()};
  link::RetainedSummary summary;
  size_t left = digests_.size();
  for (const auto& [origin, digests] : digests_) {
    summary.totals.push_back({origin, std::accumulate(digests.begin(), digests.end(), uint32_t{0}),
                              static_cast<uint32_t>(digests.size()), pass_->covered[origin].newest});
    if (--left > 0 && summary.totals.size() < link::RetainedSummary::kOriginsMax) continue;
    event::Block head;
    head.category = route_.category;
    head.id.origin = self_;
    head.accepted_at = loop_.wall_now();
    append(event::wrap_summary(std::move(head), peer::pack(std::exchange(summary, {}))));
  }
}

void RouteOffers::append_values() {
  std::vector<port::Message>& found = pass_->found;
  const Instant now = loop_.now();
  for (; !found.empty() && window_used_ < kWindowBytes; found.pop_back()) {
    port::Message& message = found.back();
    const auto lacking = pass_->wanted.find(message.stamp.origin);
    const bool wanted = lacking != pass_->wanted.end() && message.stamp.version > lacking->second.above &&
                        lacking->second.parts[link::retained_bucket(message.topic) % lacking->second.parts.size()];
    if (!wanted && !is_returning()) continue;
    message.age += now - pass_->found_at;
    const std::shared_ptr<const std::string> provenance = message.provenance;
    const auto age = std::chrono::duration_cast<std::chrono::milliseconds>(message.age);
    auto block = route_.block_of(std::move(message));
    if (!block || (provenance && !event::restore_provenance(*provenance, *block))) continue;
    block->accepted_at = std::max(loop_.wall_now() - age, WallTime());
    const bool second_hand = link::node_of_origin(block->stamp.origin) != link::retained_origin(self_.bytes());
    append(event::wrap_value({std::move(*block), second_hand, is_returning()}));
  }
}

void RouteOffers::append(event::Block block) {
  block.id = {block.id.origin, stream_, appended_, appended_ + 1};
  ++appended_;
  Slice encoded(event::encode(block));
  window_used_ += encoded.size();
  // The spool gets the present time, because it measures how long its records have waited.
  unsent_ = route_.log->append(std::move(encoded), 0, loop_.wall_now());
}

/// The blocks need no sync: after a crash, the link connects and compares again.
void RouteOffers::commit() {
  writing_ = true;
  committer_.request({route_.log}, {},
                     guarded(alive_,
                             [this](const Result<>& outcome) {
                               writing_ = false;
                               if (outcome) return schedule({});
                               log_warn("retained_comparison_interrupted", {{"error", outcome.error().to_string()}});
                               return_due_ = return_due_ || is_returning();
                               pass_.reset();
                               unsent_.reset();
                               window_used_ = 0;
                               summary_due_ = Pass::For::summary;
                               schedule(kOffersRetry);
                             }),
                     commit::Sync::later);
}

}  // namespace ph::relay
