#include "service/http_output/post_queue.h"

#include <algorithm>
#include <utility>

#include "base/coding.h"
#include "service/events/packed.h"
#include "store/chunk/message_line.h"

namespace ph::relay {
namespace {

constexpr std::string_view kPostReceiver = "http";  // in a source's list of possible receivers; it cannot be asked

Slice text_of(const event::Block& block, bool json, post::Format format) {
  if (block.kind == event::BlockKind::lines) return block.payload;
  if (!json) return post::message_text(block, format);
  std::string line = chunk::to_json_line(block);
  line.pop_back();  // the newline
  return Slice(std::move(line));
}

}  // namespace

std::string post_prefix(std::string_view upstream) {
  return "u/post/" + std::string(upstream) + "/";
}

std::string post_key(std::string_view upstream, uint64_t number) {
  std::string out = post_prefix(upstream);
  put_key(out, number);
  return out;
}

PostQueue::PostQueue(Options options, port::EventSource& source, port::Loop& loop)
    : options_(std::move(options)),
      source_(source),
      loop_(loop),
      batches_(options_.batch_bytes, options_.batch_interval, loop.random()) {}

PostQueue::~PostQueue() {
  *alive_ = false;
  source_.on_ready([] {});
  source_.on_closed([](StreamId) {});
}

void PostQueue::start(std::function<void()> ready) {
  source_.on_ready([this, ready = std::move(ready)] {
    has_more_ = true;
    ready();
  });
  source_.on_closed([this](StreamId stream) {
    used_.erase(stream);
    unsent_.erase(stream);
    batches_.end_stream(stream);
  });
}

bool PostQueue::pull() {
  if (!has_more_) return false;
  if (stalled_) batches_.extend_refill(loop_.now());
  stalled_ = !batches_.has_room();
  if (stalled_) return false;
  const auto batch = source_.next(std::min(kPullBytes, options_.batch_bytes));
  has_more_ = batch.has_value();
  if (batch) unpack(*batch);
  return has_more_;
}

void PostQueue::unpack(const port::Batch& batch) {
  unsent_.try_emplace(batch.stream, batch.first);
  for_each_block(batch.packed, batch.first, batch.last, [&](uint64_t first, uint64_t last, const Slice& encoded) {
    post::Entry entry{batch.stream, first, last, encoded, {}, {}};
    auto block = event::decode(encoded);
    if (block)
      entry.block = std::move(*block);
    else
      source_.rejected(batch.stream, first, last, encoded, block.error().to_string());
    if (!block || entry.block.events == 0) entry.block.gap = true;
    if (!entry.block.gap) entry.text = text_of(entry.block, options_.json, options_.format);
    batches_.add(std::move(entry), loop_.now());
  });
}

post::Batch* PostQueue::take() {
  if (stalled_) batches_.extend_refill(loop_.now());
  while (post::Batch* const batch = batches_.take(loop_.now())) {
    ++taken_;
    if (!batch->entries.empty()) return batch;
    finish(*batch);  // only gaps
  }
  return nullptr;
}

bool PostQueue::use_streams(const post::Batch& batch) {
  bool fresh = false;
  for (const auto& [stream, part] : batch.parts) {
    if (!used_.insert(stream).second) continue;
    // A stream that has ended since would not report that it is durable, so persist_now() is waited for instead.
    source_.will_use(stream, std::string(kPostReceiver), [] {});
    fresh = true;
  }
  return fresh;
}

void PostQueue::note_sent(const post::Batch& batch) {
  for (const auto& [stream, part] : batch.parts)
    if (const auto known = unsent_.find(stream); known != unsent_.end())
      known->second = std::max(known->second, part.last);
}

void PostQueue::report_unsent() {
  for (const auto& [stream, position] : unsent_) source_.never_sent(stream, position);
}

void PostQueue::finish(post::Batch& batch) {
  note_sent(batch);
  batch.finished = true;
  batch.entries = {};
  --taken_;
  settle();
}

void PostQueue::settle() {
  bool moved = false;
  while (const auto batch = batches_.pop_finished()) {
    for (const auto& [stream, part] : batch->parts) {
      source_.advanced(stream, part.last, part.events, part.duplicates);
      if (source_.wants_far()) source_.far_advanced(stream, part.last);
    }
    if (batch->number != 0) settled_.remove(post_key(options_.upstream, batch->number));
    moved = true;
  }
  if (moved) persist();
}

/// Writes the cursor now. After a crash, events below it are not sent again, and their batch is not needed.
void PostQueue::persist() {
  if (persisting_) {
    persist_again_ = true;
    return;
  }
  persisting_ = true;
  source_.persist_now([this, alive = alive_, settled = std::exchange(settled_, {})]() mutable {
    if (!*alive) return;
    obsolete_.append(std::move(settled));
    persisting_ = false;
    if (std::exchange(persist_again_, false)) persist();
  });
}

}  // namespace ph::relay
