#include "service/agent/share_source.h"

#include <utility>

#include "base/guarded.h"

namespace ph::agent {
namespace {

constexpr Duration kRepetitionKept = std::chrono::seconds(5);  // its caller asks again sooner, or has lost interest

}  // namespace

ShareSource::ShareSource(port::EventSource& source, port::Strand& strand, port::Loop& loop)
    : source_(source), strand_(strand), loop_(loop) {
  source_.on_ready([this] {
    may_have_ = true;
    report_ready();
  });
  source_.on_closed([this](StreamId stream) {
    loop_.post(guarded(alive_, [this, stream] {
      if (on_closed_) on_closed_(stream);
    }));
  });
}

void ShareSource::report_ready() {
  loop_.post(guarded(alive_, [this] {
    if (on_ready_) on_ready_();
  }));
}

port::Task ShareSource::on_loop(port::Task task) {
  return [this, later = std::move(task)]() mutable { loop_.post(guarded(alive_, std::move(later))); };
}

/// A pull that has to wait ends with on_ready(), and the target then asks again. If each question to a busy strand
/// began a pull, the target would never learn that the source is empty.
port::Pulled ShareSource::next(size_t bytes_max) {
  if (!batch_ && !pulling_ && (may_have_ || !strand_.busy())) pull(bytes_max);
  awaited_ = pulling_;
  if (pulling_ || renewals_ > 0) return port::NotReady{};
  if (std::optional<port::Batch> batch = std::exchange(batch_, std::nullopt)) return std::move(*batch);
  if (was_empty_) return port::Empty{};
  return port::NotReady{};
}

void ShareSource::pull(size_t bytes_max) {
  pulling_ = true;
  strand_.run([this, bytes_max] {
    port::Pulled pulled = source_.next(bytes_max);
    was_empty_ = std::holds_alternative<port::Empty>(pulled);
    batch_ = port::batch_of(std::move(pulled));
    may_have_ = batch_.has_value();
    pulling_ = false;
    if (std::exchange(awaited_, false)) report_ready();
  });
}

void ShareSource::will_use(StreamId stream, const std::string& receiver, port::Task durable) {
  strand_.run([this, stream, receiver, then = on_loop(std::move(durable))]() mutable {
    source_.will_use(stream, receiver, std::move(then));
  });
}

void ShareSource::found(StreamId stream, uint64_t first, uint64_t last) {
  strand_.run([=, this] { source_.found(stream, first, last); });
}

void ShareSource::advanced(StreamId stream, uint64_t settled, uint64_t events, uint64_t duplicates) {
  strand_.run([=, this] { source_.advanced(stream, settled, events, duplicates); });
}

void ShareSource::persist_now(port::Task durable) {
  strand_.run([this, then = on_loop(std::move(durable))]() mutable { source_.persist_now(std::move(then)); });
}

void ShareSource::far_advanced(StreamId stream, uint64_t far) {
  strand_.run([=, this] { source_.far_advanced(stream, far); });
}

void ShareSource::rejected(StreamId stream, uint64_t first, uint64_t last, Slice block, const std::string& reason) {
  strand_.run([=, this, kept = std::move(block)] { source_.rejected(stream, first, last, kept, reason); });
}

void ShareSource::discarded(const NodeId& origin, const std::string& category, uint64_t events) {
  strand_.run([=, this] { source_.discarded(origin, category, events); });
}

void ShareSource::rerouted_unasked(uint64_t events, port::Task durable) {
  strand_.run([this, events, then = on_loop(std::move(durable))]() mutable {
    source_.rerouted_unasked(events, std::move(then));
  });
}

void ShareSource::resume(StreamId stream) {
  strand_.run([=, this] { source_.resume(stream); });
}

void ShareSource::never_sent(StreamId stream, uint64_t from) {
  strand_.run([=, this] { source_.never_sent(stream, from); });
}

void ShareSource::renew(StreamId stream) {
  ++renewals_;
  strand_.run([this, stream] {
    source_.renew(stream);
    if (batch_ && batch_->stream == stream) batch_.reset();
    may_have_ = true;
    --renewals_;
    report_ready();
  });
}

/// The link must go on for its other routes, so a slow share has the answer of a file that cannot be read.
port::Content ShareSource::compare(StreamId stream, uint64_t end, uint32_t fingerprint) {
  if (!strand_.wait_briefly()) return port::Content::unknown;
  return port::ask_briefly(strand_, [=, this] { return source_.compare(stream, end, fingerprint); })
      .value_or(port::Content::unknown);
}

std::optional<port::Batch> ShareSource::read_again(StreamId stream, uint64_t from, uint64_t until, size_t bytes_max) {
  const std::tuple range(stream, from, until);
  if (repetition_ && repetition_->range != range && repetition_->read_at &&
      loop_.now() - *repetition_->read_at > kRepetitionKept)
    repetition_.reset();
  if (!repetition_) {
    strand_.run([=, this, &asked = repetition_.emplace(Repetition{range})] {
      asked.batch = source_.read_again(stream, from, until, bytes_max);
      asked.read_at = loop_.now();
    });
    (void)strand_.wait_briefly();
  }
  if (!repetition_ || repetition_->range != range || !repetition_->read_at) return std::nullopt;
  std::optional<port::Batch> batch = std::move(repetition_->batch);
  repetition_.reset();
  return batch;
}

/// The batch that waits here goes back first, because it may be of a younger file in the same ordering group. Neither
/// call uses the share.
bool ShareSource::take_back(StreamId stream, uint64_t from) {
  if (!strand_.wait_briefly()) return false;
  if (batch_) {
    if (!source_.take_back(batch_->stream, batch_->first)) return false;
    source_.resume(batch_->stream);
    batch_.reset();
  }
  return source_.take_back(stream, from);
}

}  // namespace ph::agent
