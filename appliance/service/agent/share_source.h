// ShareSource: a source of an agent that runs on a strand, for targets on the event loop (io/docs/file_shares.md).
//
// The agent may be waiting for its share in the middle of any step. So each report waits for its turn, and a batch is
// read in the background and kept until the target asks again. Callbacks run in a later turn of the loop, where they
// cannot be paused. At most one batch of next() and one of read_again() wait here.
#pragma once

#include <memory>
#include <optional>
#include <string>
#include <tuple>
#include <vector>

#include "port/shares.h"
#include "port/strand_source.h"

namespace ph::agent {

class ShareSource final : public port::StrandSource {
 public:
  /// Destroy it together with the agent of `source`, while the strand is not busy.
  ShareSource(port::EventSource& source, port::Strand& strand, port::Loop& loop);

  const std::string& route() const override { return source_.route(); }
  const std::string& target() const override { return source_.target(); }
  bool wants_far() const override { return source_.wants_far(); }
  bool awaits_far() const override { return source_.awaits_far(); }
  std::vector<port::OpenStream> open_streams() override { return source_.open_streams(); }
  port::TargetCounters counters() const override { return source_.counters(); }
  Mark mark() const override { return source_.mark(); }
  std::shared_ptr<void> watch(std::function<void(const port::Batch&)> seen) override {
    return source_.watch(std::move(seen));
  }
  bool busy() const override { return strand_.busy(); }
  void run(port::Task task) override { strand_.run(std::move(task)); }
  port::WriteBatch advance_entries(StreamId stream, uint64_t settled, uint64_t events) override {
    return source_.advance_entries(stream, settled, events);
  }
  void on_ready(port::Task ready) override { on_ready_ = std::move(ready); }
  void on_closed(std::move_only_function<void(StreamId)> closed) override { on_closed_ = std::move(closed); }

  port::Pulled next(size_t bytes_max) override;
  void will_use(StreamId stream, const std::string& receiver, port::Task durable) override;
  void found(StreamId stream, uint64_t first, uint64_t last) override;
  void advanced(StreamId stream, uint64_t settled, uint64_t events, uint64_t duplicates) override;
  void persist_now(port::Task durable) override;
  void far_advanced(StreamId stream, uint64_t far) override;
  void rejected(StreamId stream, uint64_t first, uint64_t last, Slice block, const std::string& reason) override;
  void discarded(const NodeId& origin, const std::string& category, uint64_t events) override;
  void rerouted_unasked(uint64_t events, port::Task durable) override;
  void renew(StreamId stream) override;
  port::Content compare(StreamId stream, uint64_t end, uint32_t fingerprint) override;
  std::optional<port::Batch> read_again(StreamId stream, uint64_t from, uint64_t until, size_t bytes_max) override;
  bool take_back(StreamId stream, uint64_t from) override;
  void resume(StreamId stream) override;
  void never_sent(StreamId stream, uint64_t from) override;

 private:
  /// A request of read_again(), with its answer.
  struct Repetition {
    std::tuple<StreamId, uint64_t, uint64_t> range;
    std::optional<port::Batch> batch{};
    std::optional<Instant> read_at{};
  };
  void pull(size_t bytes_max);
  void report_ready();
  port::Task on_loop(port::Task task);

  port::EventSource& source_;
  port::Strand& strand_;
  port::Loop& loop_;
  port::Task on_ready_;
  std::move_only_function<void(StreamId)> on_closed_;
  std::optional<port::Batch> batch_;  // the source has returned it, and the target has not got it
  std::optional<Repetition> repetition_;
  size_t renewals_ = 0;  // that wait for their turn, and may discard batch_
  bool pulling_ = false;
  bool awaited_ = false;    // the target has got NotReady for this pull
  bool may_have_ = true;    // false from a pull without a batch until the source is ready
  bool was_empty_ = false;  // the answer of that pull
  const std::shared_ptr<void> alive_ = std::make_shared<bool>();
};

}  // namespace ph::agent
