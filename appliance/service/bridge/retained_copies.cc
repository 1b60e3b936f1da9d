#include "service/bridge/retained_copies.h"

#include <utility>

#include "base/coding.h"
#include "base/guarded.h"
#include "base/log.h"
#include "base/stored_records.h"
#include "codec/event/retained_state.h"

namespace ph::relay {
namespace {

// The broker's own values and waiting messages arrive first. A long queue of them needs the second search.
constexpr Duration kFirstCopiesAfter = 2s;
constexpr Duration kLastCopiesAfter = 30s;
constexpr Duration kOldValuesFor = 10s;  // after a connection has opened
constexpr Duration kBacklogMargin = 1s;  // a value is older than its record in the spool

}  // namespace

RetainedCopies::RetainedCopies(Route route, port::RetainedState& state, port::Loop& loop, commit::Committer& committer)
    : route_(std::move(route)),
      key_(stored::prefix("bridge_copies") + route_.upstream + "/" + route_.name),
      state_(state),
      loop_(loop),
      committer_(committer),
      timer_(loop.make_timer()) {}

Result<> RetainedCopies::load(port::KeyedStore& store) {
  PH_ASSIGN(const auto mark, store.get(key_));
  marked_ = mark.has_value();
  if (marked_) send_all();
  return {};
}

void RetainedCopies::send_all() {
  all_ = true;
  sent_.clear();
  search_soon();
  if (std::exchange(marked_, true)) return;
  port::WriteBatch entries;
  entries.put(key_, {});
  committer_.request_alone(std::move(entries), [] {}, commit::Sync::later);
}

void RetainedCopies::connected(std::optional<Duration> backlog) {
  connected_at_ = backlog ? loop_.now() : Instant::min();
  backlog_since_ = loop_.now() - backlog.value_or(Duration()) - kBacklogMargin;
}

/// A client here has written a topic during an outage. The broker still has the old value, and sends it for the new
/// subscription. That must not undo the write. The broker's message could also be newer than the one from here, so
/// the value is then sent once more.
RetainedStamp RetainedCopies::note_received(const std::string& topic) {
  if (loop_.now() > connected_at_ + kOldValuesFor) return {};
  std::optional<port::Message> value = state_.find(topic);
  if (!value || event::has_origin(value->provenance, route_.broker)) return {};
  if (const Instant written = loop_.now() - value->age; written < backlog_since_ || written > connected_at_) return {};
  const RetainedStamp stamp = value->stamp;
  if (!route_.block_of(std::move(*value))) return {};
  if (const auto sent = sent_.find(topic); sent != sent_.end()) {
    sent->second = {.late = true};
    search_soon();
  }
  return {stamp.version - 1, stamp.origin};
}

void RetainedCopies::note_sent(const event::Block& message, bool late, bool confirmed) {
  if (!message.stamp) return;
  const bool follows = sent_.contains(message.topic);
  if (!follows && !late && !all_) return;
  if (follows || sent_.size() < kTopicsMax) {
    Sent& sent = sent_[message.topic];
    sent = {confirmed && follows ? sent.stamp : message.stamp, late || sent.late};
  } else {
    all_ = true;
  }
  if (late) search_soon();
}

void RetainedCopies::search_soon() {
  search_.reset();
  found_.clear();
  searching_ = false;
  again_ = true;
  timer_->start(kFirstCopiesAfter, [this] { begin_search(); });
}

void RetainedCopies::begin_search() {
  search_ = state_.search(route_.topics);
  searching_ = true;
  ready_();
}

void RetainedCopies::end_search() {
  searching_ = all_ = false;
  advanced(stream_, settled_, 0, 0);
  std::erase_if(sent_, [this](const auto& entry) { return !again_ || !entry.second.late; });
  if (std::exchange(again_, false) && !sent_.empty()) timer_->start(kLastCopiesAfter, [this] { begin_search(); });
}

/// Both brokers get a value for one topic while their connection hangs. Then each one's message replaces the value of
/// the other. Or a denied message, or a dead letter, is sent after its successor. So the present value follows a late
/// message. In all other cases, the broker's own values do not return to it, and it gets no deletions.
bool RetainedCopies::is_lacking(const port::Message& value) {
  if (const auto sent = sent_.find(value.topic); sent != sent_.end()) {
    if (!sent->second.late || sent->second.stamp >= value.stamp) return false;
    sent->second.stamp = value.stamp;
    return true;
  }
  return all_ && !value.payload.empty() && !event::has_origin(value.provenance, route_.broker);
}

port::Pulled RetainedCopies::next(size_t bytes_max) {
  if (!searching_) return port::Empty{};
  if (found_.empty() && search_ && !search_->next(found_)) search_.reset();
  const uint64_t first = next_;
  std::string packed;
  for (; !found_.empty() && packed.size() < bytes_max; found_.pop_back()) {
    std::optional<event::Block> block =
        is_lacking(found_.back()) ? route_.block_of(std::move(found_.back())) : std::nullopt;
    if (!block) continue;
    if (next_ == 0) stream_ = loop_.random().stream_id();
    block->id = {block->id.origin, stream_, next_, next_ + 1};
    ++next_;
    put_varint(packed, 1);
    put_sized(packed, event::encode(*block));
  }
  if (found_.empty() && !search_) end_search();
  if (next_ > first) return port::Batch{stream_, first, next_, next_ - first, Slice(std::move(packed))};
  if (!searching_) return port::Empty{};
  loop_.post(guarded(alive_, [this] { ready_(); }));
  return port::NotReady{};
}

void RetainedCopies::will_use(StreamId /*stream*/, const std::string& /*receiver*/, port::Task durable) {
  loop_.post(guarded(alive_, std::move(durable)));
}

void RetainedCopies::rerouted_unasked(uint64_t /*events*/, port::Task durable) {
  loop_.post(guarded(alive_, std::move(durable)));
}

void RetainedCopies::advanced(StreamId /*stream*/, uint64_t settled, uint64_t /*events*/, uint64_t /*duplicates*/) {
  settled_ = settled;
  if (all_ || settled_ < next_ || !std::exchange(marked_, false)) return;
  port::WriteBatch entries;
  entries.remove(key_);
  committer_.request_alone(std::move(entries), [] {}, commit::Sync::later);
}

/// A copy is no event, so it becomes no dead letter.
void RetainedCopies::rejected(StreamId /*stream*/, uint64_t /*first*/, uint64_t /*last*/, Slice /*block*/,
                              const std::string& reason) {
  log_warn("retained_copy_refused", {{"upstream", route_.upstream}, {"reason", reason}});
}

}  // namespace ph::relay
